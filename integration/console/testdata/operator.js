// What a new operator does. operator_test.go prepares each step, and checks its result on the broker.
import assert from "node:assert/strict";
import { act } from "./actions.js";
import { button, open as follow, page, row, see, signIn } from "./browser.js";
import { audit } from "./pages.js";

const dialog = page.locator("dialog");
const submit = dialog.locator("[type=submit]");
const desktop = { width: 1280, height: 900 };

/** @param {string} label */
const field = (label) => dialog.getByLabel(label, { exact: true });
/** @param {string} name */
const link = (name) => page.getByRole("link", { name, exact: true });

/** Loads a page afresh, because the test has just changed the broker. @param {string} address */
const open = (address) => follow("nowhere").then(() => follow(address));

/** Only the run that saves screenshots has time to look at every state. @param {string} name */
async function look(name) {
  if (!process.env.CONSOLE_SHOTS) return;
  await audit(name);
  await page.setViewportSize(desktop);
}

/** @param {string} topic */
export async function deleteTopic(topic) {
  await open(`super-stream?name=${topic}`);
  await act(button("Delete super stream"), `super delete ${topic}`, { confirm: topic });
}

/** Presses Undelete on the first row, and confirms. @type {(topic: string, id: string, deleted: number) => Promise<void>} */
export async function undeleteTopic(topic, id, deleted) {
  await open("streams");
  await row("deleted streams", `${deleted} partitions`).waitFor();
  assert.equal(await row("deleted streams").count(), 1);
  await look("deleted");
  await act(button("Undelete"), `super undelete ${topic} --id ${id}`, { warns: `brings back ${topic} and ${deleted} deleted partitions` });
}

/** @type {(partition: string, id: string) => Promise<void>} */
export async function undeletePartition(partition, id) {
  await open("streams");
  await row("deleted streams").getByRole("button", { name: /partition/ }).press("Enter");
  await act(button("Undelete", row("partitions", partition)), `stream undelete ${partition} --id ${id}`, { warns: "only one of the 6 partitions" });
}

/** @type {(partition: string, topic: string, id: string) => Promise<void>} */
export async function undeleteFromPartition(partition, topic, id) {
  await open(`stream?stream=${partition}`);
  await see("a partition of the deleted super stream");
  await look("partition-back");
  await act(button("Undelete the whole"), `super undelete ${topic} --id ${id}`, { warns: "back already become partitions" });
}

/** Enters offset 0, and does what the dialog then advises. @type {(stream: string, name: string) => Promise<void>} */
export async function followOffsetAdvice(stream, name) {
  await open(`consumer?stream=${stream}&name=${name}`);
  await button("Set offset").press("Enter");
  await field("New position").fill("0");
  const advice = await dialog.getByText("It reads offset 1 next").innerText();
  await look("offset-zero");
  const [, position = ""] = /To read offset 0 too, enter (\w+)\./.exec(advice) ?? [];
  await act(null, `tracking set ${stream} ${name} ${position}`, { fill: { "New position": position }, warns: "to the start", confirm: name });
}

export async function addExistingPolicy() {
  await open("policies");
  const fill = { Name: "week", Pattern: "^other", "Age limit": "1h" };
  await act(button("Add policy"), "policy set week '^other' --max-age 1h", { fill, refuses: "already exists" });
  await button("Change", row("policies", "week")).press("Enter");
  await field("Age limit").fill("9d");
  await dialog.getByText("max-age from 7d to 9d").waitFor();
  await dialog.getByText("In force for logs: 9d instead of 7d").waitFor();
  await look("policy-change");
  await page.keyboard.press("Escape");
}

/** Another operator takes the name between the preview and the click. */
export async function previewNewPolicy() {
  await open("policies");
  await button("Add policy").press("Enter");
  for (const [label, text] of [["Name", "raced"], ["Pattern", "^mine"], ["Age limit", "1h"]]) await field(label).fill(text);
  await dialog.getByText("No stream's retention changes").waitFor();
}

export async function previewNewPermission() {
  await open("users");
  await button("Grant permission").press("Enter");
  await field("User").selectOption("raced");
  await dialog.getByText("may then read").waitFor();
}

export async function submitInVain() {
  await dialog.locator("[type=submit]:enabled").press("Enter");
  await dialog.getByText("already exists").waitFor();
  await page.keyboard.press("Escape");
}

export async function addExistingNames() {
  const password = { "New password": "other", "Repeat the password": "other" };
  await open("streams");
  await act(button("Create stream"), "stream create plain --max-age 1h", { fill: { Name: "plain", "Age limit": "1h" }, refuses: "exists" });
  await act(button("Create stream"), "stream create logs --partitions 5", { fill: { Name: "logs", Partitions: "5" }, refuses: "exists" });
  await open("users");
  await act(button("Add user"), "user add guest", { fill: { Name: "guest", ...password }, ends: "user exists" });
  await act(button("Add virtual host"), "vhost add /", { fill: { Name: "/" }, ends: "virtual host exists" });
}

export async function grantRead() {
  await open("users");
  await button("Grant permission").press("Enter");
  assert.equal(await field("User").inputValue(), "");
  await field("Read").fill(".*");
  await submit.press("Enter"); // the browser asks for a user
  await field("User").selectOption("guest");
  await dialog.getByText("configure from “.*” to none; write from “.*” to none").waitFor();
  assert(await submit.isDisabled(), "a grant may replace a permission without a confirmation");
  await look("grant");
  await act(null, "permission set app / --read '.*'", { choose: { User: "app" }, warns: "read from “^a” to “.*”", confirm: "app" });
}

/** Opens the other dialogs that replace something, and cancels them. */
export async function seeOldValues() {
  await open("users");
  await button("Set tags", row("users", "app")).press("Enter");
  await dialog.getByRole("checkbox", { name: /^monitoring/ }).press("Space");
  await dialog.getByText("tags from management to management, monitoring").waitFor();
  await page.keyboard.press("Escape");
  await button("Limit keys").press("Enter");
  await field("User").selectOption("app");
  await field("Exchange").fill("amq.topic");
  await dialog.getByText("read from “^eu” to none").waitFor();
  await field('Type "app" to confirm').waitFor();
  await page.keyboard.press("Escape");
  await open("super-stream?name=logs");
  await button("Change retention").press("Enter");
  await field("Age limit").fill("8d");
  await dialog.getByText('max-age from 7d by policy "week" to 8d').waitFor();
  await page.keyboard.press("Escape");
}

export async function exceedCap() {
  const note = 'operator policy "cap" keeps max-age at 12h, instead of 30d';
  await open("super-stream?name=capped");
  await button("Change retention").press("Enter");
  await field("Age limit").fill("30d");
  await dialog.getByText(note).waitFor();
  await look("capped");
  await act(null, "stream retention capped --set max-age=30d");
  await see(/Age limit\s*12h by operator policy cap/);
  await open("streams");
  await act(button("Create stream"), "stream create capped2 --max-age 30d", { fill: { Name: "capped2", "Age limit": "30d" }, warns: note });
}

export async function topicSettings() {
  await open("super-stream?name=logs");
  await see(/Age limit\s*7d by policy week/);
  await open("super-stream?name=logs-table");
  await see(/Age limit\s*none.*keeps each key's last record.*not compacted yet.*cleanup\.policy\s*compact/);
  await look("topic-compact");
  await page.getByLabel("Key").fill("a");
  await button("Show last value").press("Enter");
  await page.locator(".message", { hasText: "second" }).waitFor();
  assert.equal(await page.locator(".message").count(), 1);
  await open("policies");
  await row("policies", /week.*max-age 7d\s*1\s*spares 1/).waitFor();
  await look("policies-spared");
}

/** Searches as a person does, and returns the bodies or the reason. @type {(label: string, text: string) => Promise<string[]>} */
export async function search(label, text) {
  await open("super-messages?name=people");
  await page.getByLabel(label, { exact: true }).fill(text);
  await page.keyboard.press("Enter");
  await page.getByText(/found in the whole|is not a condition/).waitFor();
  return page.locator(".message > summary code, .messages .empty, .card [role=alert]").allInnerTexts();
}

export async function kafkasValues() {
  await open("super-messages?name=people");
  await page.locator(".message summary", { hasText: /Mar 1, 2020.*gone\s*null/ }).press("Enter");
  await see("Body: null");
  await page.locator(".message summary", { hasText: /blank\s*empty/ }).waitFor();
  await look("records");
  await open("streams");
  await button("Create stream").press("Enter");
  await field("Name").fill("my orders");
  await field("Age limit").fill("86400s");
  await dialog.getByText("Kafka's clients don't list").waitFor();
  await look("create");
  await act(null, "stream create 'my orders' --max-age 86400s", { warns: "it gets max-age 1d" });
  await row("streams", /my orders.*1d/).waitFor();
  await open("stream?stream=my orders");
  await see(/Age limit\s*1d/);
}

/** @type {(topic: string, key: string, partitioner: string) => Promise<void>} */
export async function publishWith(topic, key, partitioner) {
  await open(`super-messages?name=${topic}`);
  await button("Publish").press("Enter");
  assert.equal(await field("Partitioner").inputValue(), "");
  await field("Key").fill(key);
  await field("Body").fill(`console ${partitioner} ${key}`);
  await field("Partitioner").selectOption(partitioner);
  await dialog.getByText(/The key leads to .* as with (Kafka's Java|librdkafka)/).waitFor();
  await dialog.locator("[type=submit]:enabled").press("Enter");
  await dialog.waitFor({ state: "detached" });
}

/** @param {string} key as the list shows a binary one */
export async function publishBinaryKey(key) {
  await open("super-messages?name=people");
  await button("Publish").press("Enter");
  await field("Key").fill(key);
  await field("Partitioner").selectOption("java");
  await dialog.getByText("may be bytes or text").waitFor();
  await field("Key format").selectOption("hex");
  await dialog.getByText("The key leads to").waitFor();
  await look("binary-key");
  await dialog.locator("[type=submit]:enabled").press("Enter");
  await dialog.waitFor({ state: "detached" });
}

export async function searchAtOldLeader() {
  await open("messages?stream=old&key=b");
  await see("can't search by key");
  assert.equal(await page.locator(".message").count(), 0);
  await open("messages?stream=old&field=status%3D'paid'");
  await see("misses single quotes");
}

export async function publishUnanswered() {
  await open("messages?stream=notes");
  await button("Publish").press("Enter");
  await field("Body").fill("once");
  await submit.press("Enter");
  await dialog.getByText("It may be stored").waitFor();
  assert(await submit.isDisabled(), "a second click would store it twice");
  await look("unanswered");
  await button("Close").press("Enter");
}

export async function deadPartition() {
  await open("super-stream?name=single");
  await see(/Messages\s*≥ 200\s*! 1 partition not counted/);
  await row("partitions", "n3 is down").waitFor();
  await see("too few of its replicas are running");
  await row("consumers", /billing.*≥ 180/).waitFor();
  assert.doesNotMatch(await page.innerText("main"), /being elected/);
  await look("topic-dead");
  await open("streams");
  await row("streams", /single.*none in 1.*≥ 200/).waitFor();
  await open("overview");
  await row("late consumers", "≥ 180").waitFor();
  await row("late consumers", /elsewhere.*≥ 9/).waitFor(); // nobody knows whether it reads the dead partition too
  await row("streams", "≥ 200").waitFor();
}

export async function groupTotal() {
  await open("overview");
  await row("late consumers", /audit\s*(left|right){2}.*45$/).waitFor();
  await row("late consumers").getByRole("link", { name: "audit" }).press("Enter");
  await see(/Total lag\s*45/);
  await look("group-topics");
  await act(button("Set offsets").first(), "tracking set left audit next && millrace tracking set right audit next", {
    fill: { "New position": "next" }, warns: "skip 45 messages in 3 partitions", confirm: "audit",
  });
}

export async function committedZero() {
  await open("consumer?stream=right&name=zero");
  await see(/Last processed\s*nothing yet\s*Committed\s*0.*Last stored\s*\d+s ago/);
  assert.doesNotMatch(await page.innerText("main"), /no stored offset|never/i);
  await look("committed-zero");
  await act(button("Set offset"), "tracking set right zero 4", { fill: { "New position": "4" }, warns: "from the start to 4", confirm: "zero" });
}

export async function addReader() {
  await open("users");
  await button("Add user").press("Enter");
  await see("To sign in here, a user needs");
  await look("add-user");
  const fill = { Name: "reader", "New password": "reader", "Repeat the password": "reader" };
  await act(null, "user add reader --tags management", { fill, tick: "management", leadsTo: "Grant a permission" });
  await field("Read").fill("^left$");
  await dialog.getByText("but no partition, so the user can't consume there").waitFor();
  await field("Read").fill("");
  await field("Add a topic to Read").selectOption({ label: "left" });
  await dialog.getByText('"reader" may then read "left"; write to no existing stream').waitFor();
  await look("pick-topic");
  for (const label of ["wide", "pay"]) await field("Add a topic to Write").selectOption({ label });
  assert.equal(await field("Write").inputValue(), "^(wide|wide-0)$|^(pay|pay-0)$"); // not the stream wide-2024, nor the topic pay-2024
  await field("Write").fill("");
  await act(null, "permission set reader / --read '^left(-\\d+)?$'");

  await button("Sign out").click();
  await signIn("reader", "reader");
  await open("super-stream?name=left");
  await link("Messages").press("Enter");
  await see("messages, newest first");
  assert.equal(await button("Publish").count(), 0);
}
