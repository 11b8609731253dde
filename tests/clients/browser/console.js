// Opens the console in Chromium for the stories beside this file, and fails on anything that no page may do.

const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

const DEADLINE_MS = 60_000;

class Console {
  constructor(page, base) {
    this.page = page;
    this.base = base;
  }

  /** Opens a page, and waits until all its parts are there. */
  async open(name, fields = {}) {
    await this.page.goto(`${this.base}/console/${name}?${new URLSearchParams(fields)}`);
    await this.page.waitForFunction(() => !document.querySelector(".loading"));
    await this.check();
  }

  async check() {
    assert.deepEqual(await this.page.locator(".failure.bug").allTextContents(), [], this.page.url());
    assert.equal(await this.page.locator("img[src=x], [onerror], main script").count(), 0, this.page.url());
  }

  async sees(selector, hasText) {
    await this.page.locator(selector, { hasText }).first().waitFor();
    await this.check();
  }

  click(name, within = "body") {
    return this.page.locator(within).getByRole("button", { name, exact: true }).first().click();
  }

  /** Fills in fields of the open dialog. */
  async fill(fields) {
    for (const [name, value] of Object.entries(fields)) {
      await this.page.locator(`dialog[open] [name=${name}]`).fill(value);
    }
  }

  /** Fills in the open dialog and sends it. */
  async submit(fields) {
    await this.fill(fields);
    await this.page.locator("dialog[open] .preview[aria-busy]").waitFor({ state: "detached" });
    await this.page.locator("dialog[open] footer button:not([data-close])").click();
  }

  /** Sends an action as the console's own pages do, also where they offer no button for it. */
  post(action, fields) {
    return this.page.evaluate(
      async ([action, fields]) => {
        const request = { method: "POST", body: new URLSearchParams(fields), headers: { "highwater-console": "1" } };
        return (await fetch(`actions/${action}`, request)).status;
      },
      [action, fields],
    );
  }
}

async function play(story) {
  const browser = await chromium.launch({
    executablePath: "/usr/bin/chromium",
    args: ["--ignore-certificate-errors", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  const page = await browser.newPage();
  page.setDefaultTimeout(DEADLINE_MS);
  const complaints = [];
  page.on("pageerror", (error) => complaints.push(error.stack));
  page.on("console", (line) => /Content.Security.Policy/i.test(line.text()) && complaints.push(line.text()));
  page.on("request", (request) => new URL(request.url()).hostname === "127.0.0.1" || complaints.push(request.url()));
  const failedRequests = [];
  page.on("requestfailed", (request) => failedRequests.push(`${request.url()}: ${request.failure()?.errorText}`));
  try {
    await story(new Console(page, process.argv[2]), ...process.argv.slice(3));
    assert.deepEqual(complaints, []);
  } catch (error) {
    console.error(error, complaints, failedRequests.slice(-10), page.url(), await page.locator("body").innerText());
    process.exitCode = 1;
  } finally {
    await browser.close();
  }
}

module.exports = { play };
