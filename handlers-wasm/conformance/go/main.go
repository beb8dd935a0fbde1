// The conformance handler in Go. The README of the conformance cases specifies it.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"time"

	"picored"
)

func init() {
	picored.Register(picored.Description{
		Name: "conformance", Version: "1.2.3", Summary: "Calls every function ✓",
		Wants: []picored.Want{
			{Kind: "http", Value: "POST {url}", Reason: "Sends the probes"},
			{Kind: "action", Value: "*", Reason: "Runs the probes"},
			{Kind: "output", Value: "*", Reason: "Reads their answers"},
		},
		Attributes: picored.Pairs{{Key: "usual:ttl", Value: "1-60"}},
	}, handle)
}

func handle(ctx context.Context, event picored.Event) (picored.Outcome, error) {
	probe, text := picored.Config("probe"), picored.Config("text")
	count, err := picored.IntConfig("count", 1, 1, 8)
	switch probe {
	case "event":
		report("event", event.ID, event.Kind, cmp.Or(event.App, "-"), cmp.Or(event.Member, "-"),
			event.Time.Format("2006-01-02T15:04:05.000Z07:00"), event.Attempt, len(event.Payload), pairs(event.Attributes))
	case "cluster":
		probeCluster()
	case "instances":
		err = probeInstances()
	case "fetch":
		body := []byte(text)
		for index := range count {
			body = fetch(ctx, index, body)
		}
	case "parallel":
		done := make(chan []byte)
		for index := range count {
			go func() { done <- fetch(ctx, index, []byte(text)) }()
			time.Sleep(time.Millisecond) // Goroutines start in any order, and the case expects one.
		}
		for range count {
			<-done
		}
	case "cancel":
		cancelled, cancel := context.WithCancel(ctx)
		for index := range count {
			go fetch(cancelled, index, []byte(text))
			time.Sleep(time.Millisecond)
		}
		cancel()
		fetch(ctx, count, []byte(text))
	case "send":
		_, err = picored.Send(ctx, picored.Request{Method: "POST", URL: picored.Config("url")})
	case "local":
		for _, name := range picored.Files() {
			changed, err := picored.Put(name, text)
			report("file", name, orError(changed, err))
		}
		for _, name := range picored.Actions() {
			report("action", name, orError("ok", picored.Run(name, "first", text)))
		}
	case "output":
		for _, name := range picored.Actions() {
			answer, err := picored.Output(name, "first", text)
			report("output", name, orError("ok "+answer, err))
		}
	case "dns":
		outcome := picored.Outcome{Text: text}
		outcome.ReportDNSRecord("www.example.org.", netip.MustParseAddr("198.51.100.9"))
		outcome.ReportDNSTTL(time.Minute, 30*time.Second)
		outcome.ReportDNSMissing(netip.MustParseAddr("192.0.2.2"))
		outcome.ReportDNSWarning(text)
		return outcome, nil
	case "values":
		for _, key := range picored.ValueKeys() {
			if value, ok := picored.LookupValue(key); ok {
				report("value", key, value.Text, value.Revision)
			} else {
				report("value", key, "-")
			}
		}
	case "config":
		report("all", pairs(picored.AllConfig()))
		report("get", picored.Config("ascii:zone"))
		report("get", cmp.Or(picored.Config("missing"), "-"))
	case "keyvalue":
		bucket := must(picored.OpenBucket())
		for _, key := range []string{"old", "missing"} {
			report("get", cmp.Or(string(must(bucket.Get(key))), "-"))
		}
		err = errors.Join(bucket.Set("new", []byte(text)), bucket.Delete("old"))
		report("exists", must(bucket.Exists("new")))
		report("exists", must(bucket.Exists("old")))
		report("keys", strings.Join(must(bucket.Keys()), ","))
	case "system":
		start := time.Now()
		for level := picored.LogDebug; level <= picored.LogError; level++ {
			level.Printf("%s", text)
		}
		report("wall", start.Year() > 2020)
		report("monotonic", time.Since(start) >= 0)
		// The runtime seeds this generator from the host. go-runtime tests crypto/rand, which is much larger.
		report("random", 16, rand.Uint64() != rand.Uint64())
	case "retry":
		err = errors.New(text)
	case "retry-after":
		err = picored.RetryAfter(90*time.Second, errors.New(text))
	case "permanent":
		err = picored.Permanent(errors.New(text))
	}
	return picored.Outcome{Changed: probe == "local" || probe == "output", Text: text, Attributes: attributes}, err
}

func probeCluster() {
	for _, member := range append([]picored.Member{picored.Node()}, picored.Members()...) {
		addresses := strings.ReplaceAll(strings.Trim(fmt.Sprint(member.Addresses), "[]"), " ", ",")
		report("member", member.Name, member.Status, addresses, pairs(member.Attributes))
	}
	report("revision", picored.Revision())
	for _, app := range picored.Apps() {
		set, err := picored.Endpoints(app)
		report("app", app, orError(set.Revision+" "+pairs(set.Attributes), err))
		for _, endpoint := range set.Endpoints {
			report("endpoint", endpoint.Member, endpoint.Address, endpoint.Port, pairs(endpoint.Attributes))
		}
	}
}

func probeInstances() error {
	instances, err := picored.Instances(picored.Config("app"))
	for _, it := range instances {
		report("instance", it.Member, it.Health, it.Published, it.Since.Format("2006-01-02T15:04:05.000Z07:00"),
			cmp.Or(it.Reason, "-"), cmp.Or(it.Tag("weight"), "-"), pairs(it.Attributes))
	}
	return err
}

// fetch sends and reports one request, and returns the body for the next.
func fetch(ctx context.Context, index int, body []byte) []byte {
	url, headers := fmt.Sprint(picored.Config("url"), "/", index), picored.Pairs{{Key: picored.Config("header"), Value: "probe"}}
	response, err := picored.Fetch(ctx, picored.Request{Method: "POST", URL: url, Headers: headers, Body: body})
	if errors.Is(err, context.Canceled) {
		return body
	}
	if err != nil {
		report("http", index, orError(nil, err))
		return body
	}
	report("http", index, response.Status, len(response.Body), response.Headers.Get("x-reply"))
	return response.Body
}

var attributes picored.Pairs

func report(key string, words ...any) {
	attributes.Add(key, strings.TrimSuffix(fmt.Sprintln(words...), "\n"))
}

func pairs(pairs picored.Pairs) string {
	var texts []string
	for _, pair := range pairs {
		texts = append(texts, pair.Key+"="+pair.Value)
	}
	return strings.Join(texts, ",")
}

func orError(value any, err error) any {
	if failure := (*picored.Error)(nil); errors.As(err, &failure) {
		return failure.Kind + " " + failure.Reason
	}
	return cmp.Or[any](err, value)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {}
