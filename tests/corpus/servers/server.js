// server.js OPTION PORT:TRANSPORT:IDENTITY...: serves with http, https or http2.
const { readFileSync } = require("fs");
const http2 = require("http2");
const { buffer } = require("stream/consumers");
const { setTimeout: sleep } = require("timers/promises");

const [option, ...listeners] = process.argv.slice(2);
const TLS_OPTIONS = {
  "hello-retry": { ecdhCurve: "P-384" },
  chacha20: { ciphers: "ECDHE-RSA-CHACHA20-POLY1305" },
  cbc: { ciphers: "ECDHE-RSA-AES256-SHA384:ECDHE-RSA-AES128-SHA" },
};

async function handle(request, response) {
  const connection = request.stream?.session ?? request.socket;
  const path = request.url.split("/").pop();
  const body = request.method === "POST" && (await buffer(request));
  switch (path) {
    case "hang":
      return;
    case "drop":
      return connection.destroy();
    case "refuse":
      return request.stream.close(http2.constants.NGHTTP2_REFUSED_STREAM);
    case "reset":
      return request.stream.close(http2.constants.NGHTTP2_INTERNAL_ERROR);
    case "goaway":
      return connection.goaway(http2.constants.NGHTTP2_ENHANCE_YOUR_CALM);
    case "small":
      return response.writeHead(204).end();
    case "poll":
      await sleep(9000);
      break;
    case "close":
      if (request.stream) response.on("finish", () => connection.close());
      else response.setHeader("Connection", "close");
  }
  if (request.headers["content-type"] === "application/grpc") {
    response.setHeader("content-type", "application/grpc");
    response.addTrailers({ "grpc-status": "0" });
    return response.end(body);
  }
  response.statusCode = Number(path) || 200;
  response.end("x".repeat(200));
}

function createServer(transport, identity) {
  if (transport === "plain") return require("http").createServer(handle);
  if (transport === "h2c") return http2.createServer(handle);
  const version = transport.endsWith("12") ? "TLSv1.2" : "TLSv1.3";
  const tls = {
    cert: readFileSync(`${identity}.crt`),
    key: readFileSync(`${identity}.key`),
    minVersion: version,
    maxVersion: version,
    ...((transport.includes("mtls") || option === "mtls") && { requestCert: true, ca: readFileSync("ca.crt") }),
    ...TLS_OPTIONS[option],
  };
  return transport === "h2" ? http2.createSecureServer(tls, handle) : require("https").createServer(tls, handle);
}

for (const listener of listeners) {
  const [port, transport, identity] = listener.split(":");
  const server = createServer(transport, identity).listen(Number(port));
  if (option === "idle") {
    server.keepAliveTimeout = 0; // If the server announces its timeout, clients close first.
    server.setTimeout(2000);
  }
}
