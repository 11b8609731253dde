import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { pid } from "node:process";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

/**
 * Starts a temporary cluster on free ports, and waits until it is ready. It ends with `stop()`, or with this process.
 * @param {number} nodes
 */
export async function startCluster(nodes) {
  const options = ["--nodes", `${nodes}`, "--port", "0", "--temporary", "--parent", `${pid}`, "--output", "json"];
  const dev = spawn("highwater", ["dev", ...options], { stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(dev, "close");
  const [line] = await Promise.race([once(createInterface(dev.stdout), "line"), ended.then(() => [])]);
  if (!line) throw new Error("highwater dev did not start; its standard error says why");
  /** @type {{ bootstrap: string, dir: string }} */
  const { bootstrap, dir } = JSON.parse(line);
  return {
    brokers: bootstrap.split(","),
    /**
     * @param {"kill" | "start" | "pause" | "resume"} action
     * @param {number} node
     */
    control: (action, node) => promisify(execFile)("highwater", ["dev", action, `${node}`, "--dir", dir]),
    async stop() {
      dev.kill("SIGTERM");
      await ended;
    },
  };
}
