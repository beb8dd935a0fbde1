// Posts each event to the chat webhook in the setting `url`.
package main

import (
	"cmp"
	"encoding/json"
	"log"
	"os"
)

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var input struct{ Config struct{ URL string } }
	if err := in.Decode(&input); err != nil {
		panic(err)
	}
	text := cmp.Or(os.Getenv("PICORED_MESSAGE"), os.ExpandEnv("$PICORED_EVENT $PICORED_MEMBER"))
	body, _ := json.Marshal(map[string]string{"text": text})
	out.Encode(map[string]any{"http": map[string]any{
		"method": "POST", "url": input.Config.URL, "body": string(body),
		"headers": map[string]string{"content-type": "application/json"},
	}})
	var answer map[string]any
	if in.Decode(&answer); answer["ok"] != true {
		log.Fatal("not sent: ", answer)
	}
	out.Encode(map[string]any{"result": map[string]any{"changed": true, "text": "sent"}})
}
