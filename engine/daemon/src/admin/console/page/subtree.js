// Export and recursive deletion of a subtree. Both first count its znodes and ask for confirmation.

import { notify, openDialog } from "./dialogs.js";
import { h } from "./dom.js";
import { count, nameOf, plural, size } from "./format.js";
import { change, messageOf, RequestError, read } from "./server.js";
import { callout, download, note } from "./widgets.js";

/**
 * Counts a subtree. Returns null, after saying so, if it exceeds the console's limits.
 * @param {string} path
 * @param {string} alternative The command for a larger subtree.
 */
async function measure(path, alternative) {
  const counts = await read("subtree", { path });
  if (!counts.tooLarge) {
    return counts;
  }
  refuse(path, counts, alternative);
  return null;
}

/**
 * @param {string} path
 * @param {{maxZnodes: number, maxBytes: number}} limits
 * @param {string} alternative
 */
function refuse(path, { maxZnodes, maxBytes }, alternative) {
  const limits = `${plural(maxZnodes, "znode")} and ${size(maxBytes)}`;
  const text = `The console handles subtrees of up to ${limits}. Choose a part of ${path}, or use ${alternative}.`;
  openDialog({ title: "The subtree is too large", content: note(text) });
}

/**
 * @param {string} path
 * @param {{znodes: number, bytes: number}} counts
 */
function describeSize(path, { znodes, bytes }) {
  const total = h("strong", {}, plural(znodes, "znode"));
  return h(
    "p",
    {},
    "The subtree ",
    h("span", { class: "mono" }, path),
    " has ",
    total,
    ` with ${size(bytes)} of data.`,
  );
}

/** @param {string} path */
export async function confirmExport(path) {
  const alternative = "ringkeeper backup";
  const counts = await measure(path, alternative);
  if (!counts) {
    return;
  }
  if (counts.bytes > counts.maxBytes) {
    return refuse(path, counts, alternative);
  }
  const submit = async () => {
    const exported = await read("export", { path });
    download(`${nameOf(path)}.json`, `${JSON.stringify(exported, null, 2)}\n`);
    const omitted = exported.complete ? "" : ` Left out: ${plural(exported.unreadable.length, "unreadable subtree")}.`;
    notify(`Exported ${plural(exported.znodes.length, "znode")}.${omitted}`);
  };
  openDialog({
    title: "Export subtree",
    action: `Export ${plural(counts.znodes - counts.unreadable, "znode")}`,
    content: [
      describeSize(path, counts),
      counts.unreadable > 0 &&
        callout("warn", `You may not read ${count(counts.unreadable)} of them. These and their children are left out.`),
      note("The JSON file has the data (base64), the stat and the ACL of each znode. It is not an atomic snapshot."),
    ],
    submit,
  });
}

/** @param {{deleted: number, remaining: number, unknown: number, stopped: string | null, errors: {path: string, error: string}[]}} result */
function showPartialResult({ deleted, remaining, unknown, stopped, errors }) {
  const items = errors.map(({ path, error }) => h("li", {}, h("span", { class: "mono" }, path), h("small", {}, error)));
  openDialog({
    title: deleted > 0 || unknown > 0 ? "The subtree was partly deleted" : "Nothing was deleted",
    content: [
      h("p", {}, `Deleted: ${plural(deleted, "znode")}. Remaining: ${count(remaining)}.`),
      unknown > 0 && callout("warn", `The outcome for ${plural(unknown, "more znode")} is unknown.`),
      stopped && callout("warn", `The deletion did not finish: ${stopped}.`),
      h("ul", { class: "failures" }, items),
    ],
  });
}

/**
 * @param {string} path
 * @param {(isGone: boolean) => Promise<unknown>} onDeleted
 * @param {string} [rejection] Why the previous attempt has deleted nothing.
 */
export async function confirmDeletion(path, onDeleted, rejection) {
  const counts = await measure(path, "deleteall in ringkeeper cli");
  if (!counts) {
    return;
  }
  const submit = async () => {
    let result;
    try {
      result = await change("delete-subtree", { path, fingerprint: counts.fingerprint });
    } catch (error) {
      if (error instanceof RequestError && error.status === 409) {
        return confirmDeletion(path, onDeleted, messageOf(error));
      }
      throw error;
    }
    await onDeleted(result.complete);
    if (result.complete) {
      notify(`Deleted ${path}: ${plural(result.deleted, "znode")}.`);
    } else {
      showPartialResult(result);
    }
  };
  const protectedCount = counts.unreadable + counts.undeletable;
  openDialog({
    title: "Delete recursively",
    action: `Delete ${plural(counts.znodes, "znode")}`,
    isDangerous: true,
    content: [
      rejection && callout("bad", `${rejection}. It was counted again: cancel to see the changes, or confirm again.`),
      describeSize(path, counts),
      counts.ephemerals > 0 &&
        callout("warn", `Ephemeral znodes: ${count(counts.ephemerals)}. Clients may hold them as locks.`),
      protectedCount > 0 &&
        callout(
          "warn",
          `ACLs protect ${count(protectedCount)} of them from you. These and their ancestors will remain.`,
        ),
      note("This cannot be undone."),
    ],
    submit,
  });
}
