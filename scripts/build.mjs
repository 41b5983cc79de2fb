// Builds dist/esm and dist/cjs. tsc compiles lib, and Rollup bundles the result into one file for each entry point.
// Code that several entry points use goes into shared chunks, so that each class exists once in a format.
import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { isAbsolute, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { rollup } from 'rollup';
import { dts } from 'rollup-plugin-dts';
import { ENTRY_POINTS } from './entry-points.mjs';

const MODULES = 'dist/modules';
const CLI = { name: 'cli', source: 'lib/cli/main.ts' };

/**
 * The shared chunks, which follow the layers of lib. The first match wins, and Rollup places all other modules. By
 * itself, it would make a chunk for each combination of entry points, and Node's load time grows with every file.
 */
const CHUNKS = {
  foundation:
    /^(utils|sql-access\/mysql-marks|core\/(contract|deadline|errors|options|load-package|fingerprint|result-codec|keys\/(canonical|listed|lock)-key))\b/,
  engine: /^core\/engine\//,
  nest: /^(core\/|instrumentation\/|nest\/|jobs\/|lock)/,
  stores: /^stores\/common\//,
};

const OUTPUT = {
  generatedCode: { preset: 'es2015', symbols: false },
  hoistTransitiveImports: false,
  minifyInternalExports: false,
};

/**
 * Renders `import()` in CommonJS as a bare `require()`. Rollup would put it into a callback, but an application's
 * bundler tolerates a missing optional peer only if the `require()` is directly inside the `try` block. As in Node,
 * the default export of a CommonJS package is its `module.exports`.
 */
const bareRequire = {
  name: 'bare-require',
  renderDynamicImport: () => ({
    left: 'Promise.resolve(require(',
    right: ')).then((names) => ({ default: names, ...names }))',
  }),
};

process.chdir(fileURLToPath(new URL('..', import.meta.url)));

await import('./embed-inspector-page.mjs');
rmSync('dist', { recursive: true, force: true });
compile();
const sources = {
  ...(await bundleCode([...ENTRY_POINTS, CLI], { dir: 'dist/esm', format: 'es' })),
  ...(await bundleCode(ENTRY_POINTS, { dir: 'dist/cjs', format: 'cjs', esModule: true, plugins: [bareRequire] })),
};
// Not published. The tests use it to check what each entry point loads.
writeFileSync('dist/sources.json', `${JSON.stringify(sources, null, 2)}\n`);
await bundleDeclarations(['dist/esm', 'dist/cjs']);
rmSync(MODULES, { recursive: true });
// Written last, so that it also marks a complete build.
writeFileSync('dist/cjs/package.json', '{ "type": "commonjs" }\n');

function compile() {
  const args = ['node_modules/typescript7/bin/tsc', '-p', 'tsconfig.build.json'];
  if (spawnSync(process.execPath, args, { stdio: 'inherit' }).status !== 0) process.exit(1);
}

/** Writes the bundles of one format, and returns the files of lib in each, by the path of the bundle. */
async function bundleCode(entries, output) {
  const bundle = await rollup({
    ...inputOf(entries, '.js'),
    // An entry point loads only the modules that it uses, not all that a barrel names. A used module keeps its effects.
    treeshake: { moduleSideEffects: (id) => id === 'reflect-metadata' },
    onwarn(warning) {
      // tsc's decorator helpers read the top-level `this`.
      if (warning.code !== 'THIS_IS_UNDEFINED') throw new Error(warning.message);
    },
  });
  const { output: chunks } = await bundle.write({
    ...OUTPUT,
    ...output,
    chunkFileNames: 'chunks/[name].js',
    manualChunks: (file) => Object.keys(CHUNKS).find((name) => CHUNKS[name].test(pathInLib(file))),
    onlyExplicitManualChunks: true,
  });
  const sourcesOf = ({ moduleIds }) => moduleIds.map((file) => `lib/${pathInLib(file)}`);
  return Object.fromEntries(chunks.map((chunk) => [`${output.dir}/${chunk.fileName}`, sourcesOf(chunk)]));
}

/** Returns the source of a compiled module, relative to lib. */
function pathInLib(file) {
  return relative(MODULES, file).replaceAll(sep, '/').replace(/\.js$/, '.ts');
}

async function bundleDeclarations(folders) {
  const bundle = await rollup({
    ...inputOf(ENTRY_POINTS, '.d.ts'),
    plugins: [dts()],
    treeshake: { moduleSideEffects: false },
    onwarn(warning) {
      // A base interface need not be exported. `npm run lint` reports the types that must be.
      if (!warning.message.includes('private shared type exports')) throw new Error(warning.message);
    },
  });
  // The name of a chunk of declarations already ends in `.d`.
  for (const dir of folders) await bundle.write({ ...OUTPUT, dir, chunkFileNames: 'chunks/[name].ts' });
}

/** Returns the compiled files of `entries` as Rollup's input. No package is bundled. */
function inputOf(entries, extension) {
  const compiled = (source) => source.replace(/^lib(.*)\.ts$/, `${MODULES}$1${extension}`);
  return {
    input: Object.fromEntries(entries.map(({ name, source }) => [name, compiled(source)])),
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
  };
}
