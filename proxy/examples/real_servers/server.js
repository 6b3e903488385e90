// Logs each request that it serves, in the format that main.rs describes.
require("http").createServer((request, response) => {
  let resolved = "invalid";
  try {
    resolved = new URL(request.url, "http://base").pathname;
  } catch {}
  console.log(`${request.method} ${request.headers.host} ${request.url} "${resolved}" ${request.headers["x-case"]}`);
  response.end();
}).listen(PORT, "127.0.0.1");
