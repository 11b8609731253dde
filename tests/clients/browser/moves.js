// moves.js URL: on a dev cluster of four nodes, reassigns the topic `orders`, whose four partitions have one replica
// each, and removes a voter.

const assert = require("node:assert/strict");
const { play } = require("./console.js");

const PLAN = "dialog[open] .preview:not([aria-busy])";

/** A slow copy gets only its first fetch, so its move stays under way. */
async function throttle(ui, isSlow) {
  assert.equal(await ui.post("set-config", { name: "follower.replication.throttled.rate", value: isSlow ? "1" : "100000000" }), 200);
}

async function reassign(ui, fields, plan) {
  await ui.click("Reassign");
  if (fields.brokers) await ui.page.locator("dialog[open] select").selectOption("brokers");
  await ui.fill(fields);
  await ui.sees(PLAN, plan);
}

async function topic(ui) {
  await reassign(ui, { factor: "9" }, "4 replicas at most");
  await ui.fill({ factor: "2" });
  await ui.sees(PLAN, /changes 4 partitions, and copies [\d.]+ MiB([^]*1 → 2){4}/);
  const form = { topic: "orders", confirm: "orders", factor: "2" };
  assert.equal(await ui.post("reassign-topic", { ...form, plan: "1" }), 409, "only the plan that was shown may begin");
  assert.equal(await ui.post("reassign-topic", form), 400);
  await ui.submit({ confirm: "orders" });
  await ui.sees("#part-topic_moves", /moving[^]*B left/);
  await ui.click("Cancel the moves");
  await ui.submit({});
  await ui.sees("#toasts", /Cancelled [1-4] moves/);
  await ui.page.locator("#part-topic_moves section").waitFor({ state: "detached" });
}

async function beginRemoval(ui) {
  await ui.click("Remove a broker");
  await ui.page.locator("dialog[open] [name=broker]").evaluate((field) => {
    field.value = "3";
    field.dispatchEvent(new Event("input", { bubbles: true }));
    field.form.requestSubmit();
    if (field.form.hasAttribute("aria-busy")) throw new Error("the form was sent before its plan was shown");
  });
  await ui.sees(PLAN, /→ 0[^]*node 4 gets its vote/);
  await ui.submit({});
}

async function broker(ui) {
  await ui.open("brokers");
  await beginRemoval(ui);
  await ui.sees("#removal-3", /moving away[^]*B left/);
  for (const early of ["stop-broker", "finish-removal"]) assert.equal(await ui.post(early, { broker: "3", confirm: "3" }), 409);
  await ui.click("Cancel the removal");
  await ui.submit({});
  await ui.page.locator("#removal-3").waitFor({ state: "detached" });

  await throttle(ui, false);
  await beginRemoval(ui);
  await ui.click("Stop the broker");
  await ui.submit({ confirm: "3" });
  await ui.click("Finish the removal");
  await ui.submit({ confirm: "3" });
  await ui.sees("#toasts", "Broker 3 is removed from the cluster. Node 4 votes instead.");
  await ui.page.waitForFunction(() => !document.getElementById("broker-3") && document.querySelectorAll("#part-voters tbody tr").length === 3);
}

play(async (ui) => {
  await ui.open("topic", { topic: "orders" });
  for (let number = 0; number < 12; number++) {
    assert.equal(await ui.post("send-record", { topic: "orders", partition: `${number % 4}`, value: "x".repeat(700_000) }), 200);
  }
  await throttle(ui, true);
  await topic(ui);
  await broker(ui);
  await ui.open("topic", { topic: "orders" });
  await reassign(ui, { brokers: "1, 2, 4" }, "changes 4 partitions");
  await ui.submit({ confirm: "orders" });
  await ui.sees("#partition-0 td:nth-child(3)", /^1\s+2\s+4\s*$/);
  await ui.sees(".stat", /^Records12$/);
});
