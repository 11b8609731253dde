// unknown.js URL: node 3 of three is dead. It had the only replica of the filled topic `orders`, and of some partitions
// of the offsets topic. The story then kills node 2.

const assert = require("node:assert/strict");
const { play } = require("./console.js");

async function shows(ui, page, expected) {
  await ui.page.goto(`${ui.base}/console/${page}?topic=orders`);
  for (const [part, text] of Object.entries(expected)) await ui.sees(`#part-${part}`, text);
}

async function figuresAreUnknown(ui) {
  await shows(ui, "records", { records: "The records are unknown" });
  await shows(ui, "topics", { topics: /(unknown\s*){5}/ });
  await shows(ui, "topic", { topic: /Sizeunknown[^]*Recordsunknown/, partitions: /(unknown\s*){3}/ });
  await shows(ui, "groups", { groups: "groups may be missing" });
}

play(async (ui) => {
  await figuresAreUnknown(ui);
  assert.equal(await ui.post("dev", { verb: "kill", node: "2" }), 200);
  await shows(ui, "topics", { topics: "state unknown" });
  await figuresAreUnknown(ui);
  await shows(ui, "cluster", { throughput: "Producedunknown" });
  await shows(ui, "brokers", { moves: "The moves are unknown" });
  await shows(ui, "instances", { instances: "are unknown", subscriptions: "are unknown" });
  for (const page of ["transactions", "mirrors", "users", "acls", "quotas"]) await shows(ui, page, { [page]: "are unknown" });
});
