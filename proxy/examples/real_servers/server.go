// Logs each request that it serves, in the format that main.rs describes.
package main

import (
	"fmt"
	"net/http"
	"path"
)

func main() {
	panic(http.ListenAndServe("127.0.0.1:PORT", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		fmt.Printf("%s %s %s %q %s\n", r.Method, r.Host, r.RequestURI, path.Clean(r.URL.Path), r.Header.Get("X-Case"))
	})))
}
