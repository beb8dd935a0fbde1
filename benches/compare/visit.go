// The Go client of visitors.py. It reads lines "ID URL SECONDS", and prints "ID SERVER", or "ID -" for a lost visit.
package main

import (
	"fmt"
	"io"
	"net/http"
	"time"
)

func visit(url string, limit time.Duration) string {
	response, err := (&http.Client{Timeout: limit}).Get(url)
	if err != nil {
		return "-"
	}
	defer response.Body.Close()
	if _, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
		return "-"
	}
	return response.Header.Get("X-Server")
}

func main() {
	for {
		var id, url string
		var seconds int
		if _, err := fmt.Scan(&id, &url, &seconds); err != nil {
			return
		}
		go func() { fmt.Println(id, visit(url, time.Duration(seconds)*time.Second)) }()
	}
}
