import { jest } from '@jest/globals';

/**
 * Lets a spec import CommonJS packages that require Nest, such as nestjs-cls. Jest cannot require() Nest's ES modules
 * before Node 24, so those packages receive the real ones from here.
 */
export async function shareNestWithCommonJs(): Promise<void> {
  const names = [
    'common',
    'common/constants',
    'common/enums/route-paramtypes.enum',
    'core',
    'core/helpers/external-context-creator',
    'core/injector/constants',
    'core/injector/injector',
    'core/errors/exceptions/unknown-dependencies.exception',
  ];
  for (const name of names) {
    const actual: unknown = await import(`@nestjs/${name}`);
    jest.doMock(`@nestjs/${name}`, () => actual);
  }
}
