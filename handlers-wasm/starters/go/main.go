// Posts the number of an application's published addresses to a URL.
package main

import (
	"context"
	"encoding/json"
	"fmt"

	"picored"
)

func init() {
	picored.Register(picored.Description{
		Name:    "notify",
		Version: "0.1.0",
		Summary: "Posts the number of published addresses to a URL",
		Wants: []picored.Want{
			{Kind: "event", Value: "app-*", Reason: "The events to report"},
			{Kind: "http", Value: "POST {url}", Reason: "Sends the report"},
			{Kind: "config", Value: "url", Reason: "The receiver's URL"},
		},
	}, handle)
}

// handle handles one event. The SDK's errors know whether the run should be retried.
func handle(ctx context.Context, event picored.Event) (picored.Outcome, error) {
	url, err := picored.RequiredConfig("url")
	if err != nil {
		return picored.Outcome{}, err
	}
	app, err := picored.App("app")
	if err != nil {
		return picored.Outcome{}, err
	}
	set, err := picored.Endpoints(app)
	if err != nil {
		return picored.Outcome{}, err
	}

	text := fmt.Sprintf("%s: %d published after %s", app, len(set.Endpoints), event.Kind)
	body, err := json.Marshal(map[string]string{"text": text})
	if err != nil {
		return picored.Outcome{}, err
	}
	headers := picored.Pairs{{Key: "content-type", Value: "application/json"}}
	if _, err := picored.Send(ctx, picored.Request{Method: "POST", URL: url, Headers: headers, Body: body}); err != nil {
		return picored.Outcome{}, err
	}
	return picored.Outcome{Changed: true, Text: text}, nil
}

// main never runs, but Go requires it.
func main() {}
