package picored

// All functions in this file read one snapshot, taken when the run began.

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Member is a node of the cluster.
type Member struct {
	Name       string
	Status     string // "alive", "degraded", "suspect", "down" or "left". Expect unknown values.
	Addresses  []netip.Addr
	Attributes Pairs
}

// Tag returns the value of a granted tag, or "".
func (m Member) Tag(key string) string {
	return m.Attributes.Get("tag:" + key)
}

// Endpoint is an address at which an application is served.
type Endpoint struct {
	Member     string
	Address    netip.Addr
	Port       uint16 // 0 if neither the application nor its check has one.
	Attributes Pairs
}

// Tag returns the value of a granted tag of the application on the member, or else of the member, or "".
func (e Endpoint) Tag(key string) string {
	return e.Attributes.Get("tag:" + key)
}

// AddrPort returns the address with the port. It prints in the form that the shape {endpoint} matches.
func (e Endpoint) AddrPort() netip.AddrPort {
	return netip.AddrPortFrom(e.Address, e.Port)
}

// EndpointSet is the wanted state of an application. Write all of it, or nothing.
type EndpointSet struct {
	Revision   string     // Equal revisions mean equal endpoints.
	Endpoints  []Endpoint // Sorted by member and address, and never empty.
	Attributes Pairs
}

// Claimed reports whether a known member has ever claimed address for the application. Any other address in a DNS record
// is foreign, and must be kept.
func (s EndpointSet) Claimed(address netip.Addr) bool {
	return slices.Contains(s.Attributes, Pair{"claimed", address.String()})
}

// Instance is an application on one member.
type Instance struct {
	Member     string
	Health     string    // "healthy", "failing", "unreachable", "maintenance", "stopped" or "unknown". Expect other values.
	Published  bool      // Whether Endpoints lists the member. A failing server stays published if no other one works.
	Since      time.Time // When this node first saw that health.
	Reason     string    // The error of the failed check, or "". Escape it, because it quotes the application.
	Attributes Pairs
}

// Tag returns the value of a granted tag of the application on the member, or else of the member, or "".
func (i Instance) Tag(key string) string {
	return i.Attributes.Get("tag:" + key)
}

// ReportDNSRecord notes that the run wrote or read the DNS record name, and left the foreign addresses in it.
func (o *Outcome) ReportDNSRecord(name string, foreign ...netip.Addr) {
	o.Attributes.Add("dns-record", strings.TrimSuffix(name, "."))
	for _, address := range foreign {
		o.Attributes.Add("dns-foreign", address.String())
	}
}

// ReportDNSTTL reports how long resolvers may hold that record. Pass the larger of the TTL that was read and the one
// written, and the time that the provider may need to serve a change.
func (o *Outcome) ReportDNSTTL(ttl, lag time.Duration) {
	// It directly follows its record, because the host reads only the first attributes.
	place := len(o.Attributes)
	for place > 0 && o.Attributes[place-1].Key != "dns-record" {
		place--
	}
	seconds := int64((ttl + lag + time.Second - 1) / time.Second)
	o.Attributes = slices.Insert(o.Attributes, place, Pair{"dns-ttl", fmt.Sprint(seconds)})
}

// ReportDNSMissing reports published addresses that the record lacks because the zone's operator has disabled them.
func (o *Outcome) ReportDNSMissing(addresses ...netip.Addr) {
	for _, address := range addresses {
		o.Attributes.Add("dns-missing", address.String())
	}
}

// ReportDNSWarning reports a lasting problem of the zone, with its remedy. The text is cut to one line of 200 bytes.
func (o *Outcome) ReportDNSWarning(text string) {
	const maxBytes = 200
	line := oneLine([]byte(text))
	if len(line) > maxBytes {
		line = strings.ToValidUTF8(line[:maxBytes-len("…")], "") + "…"
	}
	o.Attributes.Add("dns-warning", line)
}

// Node returns the member that runs the handler.
func Node() Member {
	c := begin()
	defer c.end()
	clusterNode(c.address())
	return readMember(c)
}

// Members returns all known members, sorted by name.
func Members() []Member {
	c := begin()
	defer c.end()
	clusterMembers(c.address())
	return list(c, readMember)
}

// Apps returns the sorted names of the applications that the handler may see.
func Apps() []string {
	return names(clusterApps)
}

// App returns the application that the config key names, or else the only one that the handler may see.
func App(key string) (string, error) {
	return choose(key, "apps", Apps())
}

// Endpoints returns the endpoints to publish. It fails if the application is not granted or has nothing to publish.
func Endpoints(app string) (EndpointSet, error) {
	c := begin()
	defer c.end()
	clusterEndpoints(valid(app), c.address())
	if c.failed() {
		return EndpointSet{}, errors.New(c.string())
	}
	return EndpointSet{c.string(), list(c, readEndpoint), c.pairs()}, nil
}

// Instances returns the health of an application on each member that has it, sorted by member. It fails if the
// application is not granted or no member has it.
func Instances(app string) ([]Instance, error) {
	c := begin()
	defer c.end()
	clusterInstances(valid(app), c.address())
	if c.failed() {
		return nil, errors.New(c.string())
	}
	return list(c, readInstance), nil
}

// Revision returns an opaque identifier of the whole snapshot, except for Instances.
func Revision() string {
	c := begin()
	defer c.end()
	clusterRevision(c.address())
	return c.string()
}

// Value is a cluster-wide value that an operator has set.
type Value struct {
	Text     string
	Revision string // Changes with each "picored set", even if the text does not.
}

// ValueKeys returns the sorted keys of the values that the handler may read, whether they are set or not.
func ValueKeys() []string {
	return names(valuesKeys)
}

// LookupValue returns the value of key, if it is set and granted.
func LookupValue(key string) (value Value, ok bool) {
	c := begin()
	defer c.end()
	valuesGet(valid(key), c.address())
	if !c.bool() {
		return Value{}, false
	}
	return Value{c.string(), c.string()}, true
}

func readMember(c *cursor) Member {
	return Member{c.string(), c.string(), list(c, readAddress), c.pairs()}
}

func readEndpoint(c *cursor) Endpoint {
	return Endpoint{c.string(), readAddress(c), c.uint16(), c.pairs()}
}

func readInstance(c *cursor) Instance {
	instance := Instance{Member: c.string(), Health: c.string(), Published: c.bool(), Attributes: c.pairs()}
	instance.Since, _ = time.Parse(time.RFC3339, instance.Attributes.Get("since")) // The contract guarantees the format.
	instance.Reason = instance.Attributes.Get("reason")
	return instance
}

func readAddress(c *cursor) netip.Addr {
	return netip.MustParseAddr(c.string())
}

// names calls a function of the host that returns a list of strings.
func names(function func(result uint32)) []string {
	c := begin()
	defer c.end()
	function(c.address())
	return c.strings()
}

// choose returns the granted name that the config key has, or else the only one. The names come from the key grant of
// the handler's section.
func choose(key, grant string, granted []string) (string, error) {
	switch name := Config(key); {
	case slices.Contains(granted, name):
		return name, nil
	case name != "":
		return "", invalidConfig(key, "`%s` is not in this handler's `%s`", name, grant)
	case len(granted) == 0:
		return "", Permanent(fmt.Errorf(`this handler has no %s: add %[1]s = ["NAME"] to its section`, grant))
	case len(granted) > 1:
		return "", invalidConfig(key, "is needed, since this handler has several %s", grant)
	}
	return granted[0], nil
}
