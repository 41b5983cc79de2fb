import { mkdirSync, readdirSync, renameSync, rmdirSync, rmSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { root } from './run.mjs';

/** Git ignores it, and neither a build nor an installation of the root removes it. */
const FOLDER = join(root, 'scripts/node_modules/.preparing');

/** The folders that this process has now. */
const held = new Set();

/**
 * Does work that no two processes may do at the same time, such as a build. It must not be called by such work.
 *
 * The folder exists while somebody works, and has one file, whose name is the id of that process. So it can be seen whether the process still
 * lives, and what it has left behind can be removed by one process only.
 */
export async function alone(work, folder = FOLDER) {
  let reported = false;
  while (!take(folder)) {
    const owner = ownerOf(folder);
    // In a container, one that has died often had the id of this process.
    const lives = owner === process.pid ? held.has(folder) : owner !== undefined && isAlive(owner);
    if (!lives) remove(folder, owner);
    else if (!reported) {
      console.log(`Waiting for process ${owner}, which installs or builds here … (if it does not, remove ${folder})`);
      reported = true;
    }
    await setTimeout(100);
  }
  held.add(folder);
  try {
    return await work();
  } finally {
    held.delete(folder);
    remove(folder, process.pid);
  }
}

/** A folder with its file appears in one step: renamed into place, which fails where there is one with a file. */
function take(folder) {
  const mine = `${folder}.${process.pid}`;
  mkdirSync(mine, { recursive: true });
  writeFileSync(join(mine, String(process.pid)), '');
  try {
    renameSync(mine, folder);
    return true;
  } catch (error) {
    rmSync(mine, { recursive: true, force: true });
    // On Windows it is EPERM.
    if (['ENOTEMPTY', 'EEXIST', 'EPERM'].includes(error.code)) return false;
    throw error;
  }
}

function ownerOf(folder) {
  try {
    return readdirSync(folder).map(Number)[0];
  } catch {
    return undefined;
  }
}

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === 'EPERM';
  }
}

/** Does nothing when another process has it by now. */
function remove(folder, owner) {
  for (const step of [() => unlinkSync(join(folder, String(owner))), () => rmdirSync(folder)]) {
    try {
      step();
    } catch {
      // Somebody was faster.
    }
  }
}
