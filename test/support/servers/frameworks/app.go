// Go's net/http with its default multiplexer.
package main

import (
	"bytes"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
)

func main() {
	http.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) { w.Write([]byte("login")) })
	http.HandleFunc("/user", func(w http.ResponseWriter, r *http.Request) {
		content, _ := io.ReadAll(r.Body)
		var user struct{ Username any }
		if json.NewDecoder(bytes.NewReader(content)).Decode(&user) != nil {
			r.Body = io.NopCloser(bytes.NewReader(content))
			user.Username = r.FormValue("username")
		}
		json.NewEncoder(w).Encode([]any{user.Username})
	})
	http.HandleFunc("/credentials", func(w http.ResponseWriter, r *http.Request) {
		sid := ""
		if cookie, err := r.Cookie("sid"); err == nil {
			sid = cookie.Value
		}
		header := r.Header
		json.NewEncoder(w).Encode([]string{header.Get("X-Api-Key"), header.Get("Authorization"), sid, r.URL.Query().Get("api_key")})
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}
