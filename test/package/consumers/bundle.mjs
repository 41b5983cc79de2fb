// Makes one file of an application and all that it imports, with one bundler, in one format.
import { createRequire } from 'node:module';
import { basename, dirname } from 'node:path';

const require = createRequire(import.meta.url);
const { bundler, format, entry, outfile } = JSON.parse(process.argv[2]);

/** What Nest itself may import: of its own packages, bundlers find only those that are installed. */
const nestsOwn = [
  '@nestjs/microservices',
  '@nestjs/microservices/microservices-module',
  '@nestjs/microservices/microservices-module.js',
  '@nestjs/websockets/socket-module',
  '@nestjs/websockets/socket-module.js',
  '@nestjs/platform-express',
  'class-transformer',
  'class-validator',
];

// CommonJS packages in an ESM file still require Node's own modules.
const banner = "import * as nodeModule from 'node:module'; const require = nodeModule.createRequire(import.meta.url);";

async function vite(name, output) {
  process.env.NODE_ENV = 'production';
  const { build } = await import(name);
  await build({
    logLevel: 'error',
    ssr: { noExternal: true },
    build: {
      ssr: entry,
      outDir: dirname(outfile),
      rollupOptions: { external: nestsOwn, output: { format, entryFileNames: basename(outfile), ...output } },
    },
  });
}

const bundlers = {
  async esbuild() {
    const { build } = require('esbuild');
    await build({
      entryPoints: [entry],
      outfile,
      format,
      bundle: true,
      platform: 'node',
      target: 'node26',
      external: nestsOwn,
      banner: { js: format === 'esm' ? banner : '' },
    });
  },
  vite6: () => vite('vite6', { inlineDynamicImports: true }),
  vite8: () => vite('vite8', { codeSplitting: false }),
  async webpack() {
    const webpack = require('webpack');
    const esm = format === 'esm';
    const config = {
      entry,
      mode: 'production',
      target: 'node26',
      // Minified, parameters lose their names.
      optimization: { minimize: false },
      // Newer versions know `module-sync`, and would require the ESM build.
      resolve: { byDependency: { commonjs: { conditionNames: ['require', 'node'] } } },
      externals: Object.fromEntries(nestsOwn.map((name) => [name, `${esm ? 'import' : 'commonjs'} ${name}`])),
      output: {
        path: dirname(outfile),
        filename: basename(outfile),
        // Says from which file a module is.
        pathinfo: true,
        ...(esm && { module: true, chunkFormat: 'module', library: { type: 'module' } }),
        ...(esm || { library: { type: 'commonjs2' } }),
      },
      experiments: { outputModule: esm },
      plugins: [new webpack.optimize.LimitChunkCountPlugin({ maxChunks: 1 })],
    };
    const stats = await new Promise((resolve, reject) => {
      webpack(config, (error, result) => (error ? reject(error) : resolve(result)));
    });
    if (stats.hasErrors()) throw new Error(stats.toString({ all: false, errors: true }));
  },
};

await bundlers[bundler]();
