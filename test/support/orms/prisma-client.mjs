import { getPrismaClient } from '@prisma/client/runtime/client';

const runtime = '@prisma/client/runtime/query_compiler_fast_bg';
const NO_MODELS = { models: {}, enums: {}, types: {} };

/** The class that `prisma generate` writes for a schema without models: its command line would download programs. */
export function prismaClient(activeProvider) {
  return getPrismaClient({
    previewFeatures: [],
    clientVersion: '7.10.1',
    engineVersion: '',
    activeProvider,
    inlineSchema: `datasource db {\n  provider = "${activeProvider}"\n}\n`,
    runtimeDataModel: NO_MODELS,
    parameterizationSchema: { strings: [], graph: 'AAAA' },
    compilerWasm: {
      getRuntime: () => import(`${runtime}.${activeProvider}.mjs`),
      getQueryCompilerWasmModule: async () => {
        const { wasm } = await import(`${runtime}.${activeProvider}.wasm-base64.mjs`);
        return new WebAssembly.Module(Buffer.from(wasm, 'base64'));
      },
      importName: './query_compiler_fast_bg.js',
    },
  });
}
