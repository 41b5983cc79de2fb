import { applyDecorators } from '@nestjs/common';
import { OnOneInstance, WithoutOverlapping } from 'nestjs-distributed-lock';
import { EMPTY, type Observable } from 'rxjs';

export class Jobs {
  @WithoutOverlapping()
  async declaredAsync(): Promise<void> {}

  @WithoutOverlapping('returned')
  returnsPromise(_full?: boolean): Promise<number> {
    return Promise.resolve(1);
  }

  @WithoutOverlapping()
  async generic<T>(value: T): Promise<T> {
    return value;
  }

  @WithoutOverlapping()
  untyped(): ReturnType<typeof JSON.parse> {}

  // @ts-expect-error the lock would end before the work that the method has started
  @WithoutOverlapping()
  detached(): void {
    void this.declaredAsync();
  }

  // @ts-expect-error a skipped call would not return a number either
  @WithoutOverlapping()
  value(): number {
    return 1;
  }

  // @ts-expect-error the stream would run after the job has ended
  @WithoutOverlapping()
  stream(): Observable<string> {
    return EMPTY;
  }

  @OnOneInstance()
  claimedOnly(): void {}
}

applyDecorators(OnOneInstance('composed'), WithoutOverlapping());
export const Exclusive = (): MethodDecorator => WithoutOverlapping();
