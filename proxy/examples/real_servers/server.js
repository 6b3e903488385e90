// Logs each request that it serves, in the format that main.rs describes.
require("OPTION" || "http").createServer((request, response) => {
  let resolved = "invalid";
  try {
    resolved = new URL(request.url, "http://base").pathname;
  } catch {}
  const hosts = [request.headers[":authority"], request.headers.host].filter((it) => it !== undefined);
  console.log(`${request.method} ${hosts} ${request.url} "${resolved}" ${request.headers["x-case"]}`);
  response.end();
}).listen(PORT, "127.0.0.1");
