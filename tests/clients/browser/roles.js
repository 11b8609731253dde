// roles.js URL VIEWER_TOKEN OPERATOR_TOKEN: signs in on a protected port that has the topic `orders`.

const assert = require("node:assert/strict");
const { play } = require("./console.js");

async function signIn(ui, token) {
  await ui.page.getByLabel("Admin token").fill(token);
  await ui.page.keyboard.press("Enter");
}

play(async (ui, viewer, operator) => {
  await ui.open("topics");
  assert.equal(await ui.page.getByText("orders").count(), 0);
  assert.equal(await ui.post("delete-topic", { topic: "orders", confirm: "orders" }), 401);
  await signIn(ui, "wrong");
  await ui.sees(".failure", "does not know the token");

  await signIn(ui, viewer);
  await ui.sees("#part-topics a", "orders");
  assert.equal(await ui.page.evaluate(() => document.cookie), "", "scripts cannot read the token");
  assert.equal(await ui.page.getByRole("button", { name: "Create topic" }).count(), 0);
  assert.equal(await ui.post("delete-topic", { topic: "orders", confirm: "orders" }), 403);
  assert.equal(await ui.post("dev", { verb: "kill", node: "1" }), 403);
  await ui.open("audit");
  await ui.sees(".failure.denied", "admin");
  await ui.click("Sign out");
  // The form is there before the script that sends it.
  await ui.page.waitForURL("**/console/cluster");

  await signIn(ui, operator);
  await ui.sees(".who", "operator");
  await ui.open("records", { topic: "orders" });
  await ui.sees(".failure.denied", "records");
  assert.equal(await ui.post("send-record", { topic: "orders", value: "x" }), 403);
  assert.equal(await ui.page.evaluate(async () => (await fetch("download?topic=orders&partition=0&offset=0&part=value")).status), 403);
  for (const action of ["stop-broker", "finish-removal"]) assert.equal(await ui.post(action, { broker: "1", confirm: "1" }), 403);
  assert.equal(await ui.post("create-topic", { topic: "made" }), 200);
});
