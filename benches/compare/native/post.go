// A handler for serf that posts its event, for ../one_post.py.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
)

func main() {
	body := fmt.Sprintf(`{"text": %q}`, os.Getenv("SERF_EVENT"))
	response, err := http.Post("http://127.0.0.1:8090/", "application/json", strings.NewReader(body))
	if err != nil {
		log.Fatal(err)
	}
	response.Body.Close()
}
