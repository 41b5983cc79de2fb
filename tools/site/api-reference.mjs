import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Application, Converter, OptionDefaults } from 'typedoc';
import { ENTRY_POINTS } from '../../scripts/entry-points.mjs';
import { root } from '../shared/root.mjs';

const { name: packageName } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));

/** Its page is named after what is imported, as those of the subpaths are. */
const mainPage = packageName;

/**
 * Writes the reference of everything that can be imported, a page for each subpath and an index, in place of what is in
 * `folder`.
 */
export async function writeApiReference(folder) {
  const { app, project, pages } = await readApi(folder);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  let index;
  app.renderer.preRenderAsyncJobs.push(async () => {
    index = indexOf(project, pages, app.renderer.router);
  });
  await app.generateOutputs(project);
  writeFileSync(join(folder, 'README.md'), index);
}

/**
 * Reads the sources and their comments, and writes nothing.
 *
 * @throws Error when an exported type refers to one that is not exported, or a link is broken
 */
export async function readApi(folder = 'nowhere') {
  const pages = ENTRY_POINTS.map(({ name, source }) => ({ page: name === 'index' ? mainPage : name, file: source }));
  const app = await Application.bootstrapWithPlugins({
    options: join(root, 'tools/site/typedoc.json'),
    out: folder,
    basePath: root,
    entryPoints: pages.map(({ file }) => join(root, file)),
    // As a block, the tag can say which part of an API it applies to.
    blockTags: [...OptionDefaults.blockTags, '@experimental'],
    modifierTags: OptionDefaults.modifierTags.filter((tag) => tag !== '@experimental'),
    pageTitleTemplates: { module: ({ rawName }) => importedAs(rawName) },
  });
  // Files are where it suits the library. Its users know the names that they import.
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const module of project.children) module.name = pages.find(({ file }) => isModuleOf(file, module.name)).page;
  });
  const project = await app.convert();
  // Why has been printed.
  if (project === undefined) throw new Error('The API reference cannot be made of these sources.');
  app.validate(project);
  if (app.logger.validationWarningCount > 0) {
    throw new Error(
      'An exported type refers to one that is not exported, or a link in a comment is broken: see above.',
    );
  }
  return { app, project, pages };
}

// A module is called after its file, or after the folder whose index it is: `lib/stores/redis`.
const isModuleOf = (file, module) => [`${module}.ts`, `${module}/index.ts`].includes(file);

const importedAs = (page) => (page === mainPage ? packageName : `${packageName}/${page}`);

function indexOf(project, pages, router) {
  const sections = pages.map(({ page }) => {
    const module = project.children.find(({ name }) => name === page);
    const groups = module.groups.map(({ title, children }) => {
      const links = children.map((child) => `[${child.name}](${router.getFullUrl(child)})`);
      return `- ${title}: ${links.join(', ')}`;
    });
    return `## [${importedAs(page)}](${router.getFullUrl(module)})\n\n${groups.join('\n')}\n`;
  });
  return [
    '# API reference\n',
    'Everything that can be imported. Made from the comments in the sources.\n',
    ...sections,
  ].join('\n');
}
