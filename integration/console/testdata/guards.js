// Actions with findings. Each step returns the texts that its dialog shows.
import assert from "node:assert/strict";
import { api, button, open, page, row } from "./browser.js";

const dialog = page.locator("dialog");
const submit = dialog.locator("[type=submit]");

/** @param {string} kind */
async function shown(kind) {
  await dialog.locator(`.finding[data-kind=${kind}]`).waitFor();
  return dialog.locator(`.finding[data-kind=${kind}] > span`).allInnerTexts();
}

/** Accepts a blocking finding, and runs the action. @type {(kind: string, confirm?: string) => Promise<string[]>} */
async function override(kind, confirm) {
  const texts = await shown(kind);
  assert(await submit.isDisabled(), "the finding does not block");
  await dialog.getByLabel(`Accept ${kind}`).press("Space");
  if (confirm) await dialog.getByLabel("to confirm").fill(confirm);
  assert.match(await dialog.locator("code").innerText(), new RegExp(` --accept ${kind}$`));
  await dialog.locator("[type=submit]:enabled").press("Enter");
  await dialog.waitFor({ state: "detached" });
  return texts;
}

/** Reads a note, which offers nothing to accept, and cancels. @param {string} kind */
async function read(kind) {
  const texts = await shown(kind);
  assert.equal(await dialog.getByLabel("Accept").count(), 0);
  await page.keyboard.press("Escape");
  return texts;
}

/** @type {(name: string, label: string) => Promise<void>} */
async function onOffset(name, label) {
  await open("consumers");
  await button(label, row("groups", name)).press("Enter");
}

export async function rewindConnected() {
  await onOffset("bül", "Set offset");
  await dialog.getByLabel("New position").fill("1");
  const texts = await override("connected", "<b>bül</b>");
  assert.equal((await api(`streams/%2F/orders/tracking/${encodeURIComponent("<b>bül</b>")}`)).value, 1);
  return texts;
}

export const deleteConnected = () => onOffset("bül", "Delete").then(() => override("connected", "<b>bül</b>"));

export async function setBeyondEnd() {
  await onOffset("idle", "Set offset");
  await dialog.getByLabel("New position").fill("99");
  return read("beyond-end");
}

export async function dropResume() {
  await open("users");
  await button("Set tags", row("users", "tool")).press("Enter");
  await dialog.getByLabel(/^ ?resume/).press("Space");
  return override("resume");
}

export async function deleteFiledUser() {
  await open("users");
  const sent = page.waitForRequest((request) => request.method() === "DELETE");
  await button("Delete", row("users", "filed")).press("Enter");
  const preview = await sent;
  assert.equal(new URL(preview.url()).searchParams.get("dry_run"), "true", "a gateway that drops the body would let the preview delete");
  assert.equal(preview.postDataJSON()?.dry_run, true);
  return read("definitions-file");
}

export async function drainLast() {
  await open("nodes");
  await button("Drain").press("Enter");
  const texts = await override("last-node");
  await api("cluster/members/n1/drain", "DELETE");
  return texts;
}

export async function deletePartition() {
  await open("stream?stream=sales-2");
  await button("Delete stream").press("Enter");
  return read("partition");
}
