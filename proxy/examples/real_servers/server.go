// Logs each request that it serves, in the format that main.rs describes. Needs Go 1.27.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"path"
)

func main() {
	server := http.Server{Addr: "127.0.0.1:PORT", Protocols: new(http.Protocols), ErrorLog: log.New(io.Discard, "", 0)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2("OPTION" == "http2")
	server.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		fmt.Printf("%s %s %s %q %s\n", r.Method, r.Host, r.RequestURI, path.Clean(r.URL.Path), r.Header.Get("X-Case"))
	})
	panic(server.ListenAndServe())
}
