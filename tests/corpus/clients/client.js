// Calls with http, https or http2. README.md describes the jobs on standard input.
const { once } = require("events");
const { readFileSync } = require("fs");
const http2 = require("http2");
const { createInterface } = require("readline");
const { text } = require("stream/consumers");
const { setTimeout: sleep } = require("timers/promises");

function http1Caller(scheme, tls, mode) {
  const http = require(scheme);
  const agent = new http.Agent({ keepAlive: true, timeout: mode === "idle" ? 2000 : 5000, ...tls });
  return async (url, signal) => {
    const upload = mode === "expect" && { method: "POST", headers: { Expect: "100-continue", "Content-Length": 3000 } };
    const request = http.request(url, { agent, signal, ...upload }).on("error", () => {});
    if (upload) request.on("continue", () => request.end("x".repeat(3000)));
    else request.end();
    const [response] = await once(request, "response");
    return `${response.statusCode} ${await text(response)}`;
  };
}

function http2Caller(tls, mode) {
  let connection;
  return async (url, signal) => {
    if (!connection || connection.closed || connection.destroyed) {
      connection = http2.connect(url, tls).on("error", () => {});
      if (mode === "idle") connection.setTimeout(2000, () => connection.close());
    }
    const stream = connection.request({ ":path": new URL(url).pathname }, { signal });
    let status;
    stream.on("response", (headers) => (status = headers[":status"]));
    const body = await text(stream);
    return status ? `${status} ${body}` : "closed without an answer";
  };
}

createInterface({ input: process.stdin }).on("line", async (job) => {
  const [host, transport, identity, mode, timeout, pause, ...urls] = job.split(" ");
  const tls = {
    ca: readFileSync("ca.crt"),
    ...(identity !== "none" && { cert: readFileSync(`${identity}.crt`), key: readFileSync(`${identity}.key`) }),
    ...(mode === "tls12" && { maxVersion: "TLSv1.2" }),
  };
  const call = transport.startsWith("h2") ? http2Caller(tls, mode) : http1Caller(urls[0].split(":")[0], tls, mode);
  for (const url of urls) {
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(), Number(timeout));
    const describe = (error) => (deadline.signal.aborted ? "timeout" : `${error.code} ${error.message}`);
    const result = await call(url, deadline.signal).catch(describe);
    clearTimeout(timer);
    console.log(host, result.replace(/\s+/g, " ").slice(0, 300));
    await sleep(Number(pause));
  }
});
