package server_test

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/console"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// This file has the cluster in which the administrator of team a sends random requests. They are full of the names and
// IDs of what others own, in every spelling. Two things must hold:
//
//   - No response has the word covert, which only the names and values of others contain, and which is never sent.
//   - The metadata, messages, offsets and connections of others do not change.

var (
	teamSeed     = flag.Uint64("teams.seed", 1, "the seed of the requests of a team's administrator")
	teamRequests = flag.Int("teams.requests", 1200, "the number of those requests for each front end")
)

const covert = "covert"

// neighbours is a company in which the default virtual host and the teams a and b have objects of the same names.
type neighbours struct {
	company
	*rand.Rand
	rocketMQ string // the listener's address

	leadRules []meta.ACL
	shared    meta.TopicID    // the topic of b that a has taken
	others    []*amqp.Channel // of b and of the default virtual host
	// handles has the message IDs, offsets and connection names of others, by the fields that accept them.
	handles map[string][]string

	before   string
	accepted map[string]bool // the kinds of requests that have succeeded
}

func startNeighbours(t *testing.T) *neighbours {
	t.Parallel()
	n := &neighbours{
		Rand: rand.New(rand.NewPCG(*teamSeed, 0)), rocketMQ: loopback.Fixed(t),
		handles: map[string][]string{}, accepted: map[string]bool{},
	}
	n.company = startCompanyWith(t, func(settings map[string]string) {
		settings["balsa.rocketmq.listen"] = "SASL_PLAINTEXT://" + n.rocketMQ
		withHTTPLogins(settings)
		settings["super.users"] += ";User:outsider"
	}, "a", "b")
	n.addUser(kadm.NewClient(n.operator()), "outsider")
	for _, user := range []string{"outsider", "@a@a-lead", "@b@b-lead"} {
		n.change(meta.SetParameters{Changes: []meta.Parameter{meta.SigningParameter(user, []byte("signing secret"))}})
	}
	for _, vhost := range []string{"a", "b"} {
		rule := meta.ACL{
			ACLResource: meta.WholeVHost(vhost).Resource(),
			Principal:   "User:" + vhost + "-lead", Host: "*", Operation: kadm.OpAll, Allow: true,
		}
		n.change(meta.SetACLs{Add: []meta.ACL{rule.Qualified(vhost)}})
	}
	n.leadRules = slices.DeleteFunc(n.image().AllACLs(), func(a meta.ACL) bool { return a.Team() != "a" })

	n.furnishOther("outsider")
	n.furnishOther("b-lead")
	n.furnish("a-lead", "own", "tasks")
	n.fill(n.as("a-lead"), "orders", "own")

	// The operator has things in the team that the team cannot change.
	n.manage(http.MethodPut, "vhosts/"+covert, nil)
	n.manage(http.MethodPut, "vhost-limits/a/max-queues", map[string]any{"value": 1000})
	n.manage(http.MethodPut, "global-parameters/tasks", map[string]any{"value": covert})
	n.manage(http.MethodPut, "operator-policies/a/tasks",
		map[string]any{"pattern": "^none$", "definition": map[string]any{"max-length": 5}})

	n.fill(n.as("b-lead"), "offered", "for a")
	share := meta.Share{Topic: n.image().Topic("@b@offered"), Taker: "a", Name: "taken"}
	n.change(meta.SetParameters{Changes: append(share.Offer(), share.Take()...)})
	n.shared = share.Topic.ID

	var connections []struct{ Name string }
	testkit.Must(t, n.tunnel().Get(t.Context(), "/api/connections", &connections))
	for _, c := range connections {
		n.handles["connection"] = append(n.handles["connection"], c.Name)
	}
	n.change(meta.InitCurveSecret{Secret: strings.Repeat("s", 32)}) // Otherwise the first reader of the key creates it.
	n.before = n.outside()
	return n
}

func (n *neighbours) image() *meta.Image { return n.Services().Node.Image() }

func (n *neighbours) change(c meta.Command) {
	n.t.Helper()
	testkit.Must(n.t, n.Services().Node.Metadata.Change(n.t.Context(), c)[0])
}

// furnish creates a queue, an exchange, a policy, a role and a subject of one name in a user's home. It returns the
// first failure, after which it continues.
func (n *neighbours) furnish(user, content, name string) (failure string) {
	schema := strconv.Quote(`{"type": "record", "name": "` + content + `", "fields": []}`)
	for _, request := range []string{
		`PUT /api/queues/%2F/NAME {"durable": true, "arguments": {"note": "CONTENT"}}`,
		`PUT /api/exchanges/%2F/NAME {"type": "fanout", "arguments": {"note": "CONTENT"}}`,
		`POST /api/bindings/%2F/e/NAME/q/NAME {"routing_key": "CONTENT"}`,
		`POST /api/exchanges/%2F/NAME/publish {"routing_key": "", "payload": "CONTENT", "payload_encoding": "string"}`,
		`PUT /api/policies/%2F/NAME {"pattern": "^CONTENT-none$", "definition": {"max-length": 5}}`,
		`PUT /v1/roles/NAME `,
		`PUT /v1/roles/NAME/members/Group:CONTENT `,
		`POST /registry/subjects/NAME-value/versions {"schema": ` + schema + `}`,
	} {
		parts := strings.SplitN(strings.NewReplacer("NAME", name, "CONTENT", content).Replace(request), " ", 3)
		if status, answer := n.ask(user, parts[0], parts[1], parts[2]); status >= 300 && failure == "" {
			failure = fmt.Sprint(request, ": ", status, " ", answer)
		}
	}
	return failure
}

func (n *neighbours) furnishOther(user string) {
	client := n.as(user)
	adm := kadm.NewClient(client)
	for _, topic := range []string{"orders", "a.jobs", covert, "a." + covert} {
		n.fill(client, topic, covert)
	}
	for _, group := range []string{"billing", covert} {
		offsets := kadm.Offsets{}
		offsets.Add(kadm.Offset{Topic: "orders", At: 1, LeaderEpoch: -1, Metadata: covert})
		testkit.Must(n.t, adm.CommitAllOffsets(n.context(), group, offsets))
	}
	n.addUser(adm, covert+"-of-"+user)
	for _, name := range []string{"tasks", covert + "-tasks"} {
		if failure := n.furnish(user, covert, name); failure != "" {
			n.t.Fatalf("%s cannot prepare the test: %s", user, failure)
		}
	}

	// Their clients stay connected.
	ch := n.amqpAs(user)
	testkit.Must(n.t, ch.Qos(1, 0, false))
	_, err := ch.Consume("orders", covert, false, false, false, false, nil)
	testkit.Must(n.t, err)
	n.others = append(n.others, ch)

	rocket := n.rocketMQAs(user)
	sent := rocket.Send("orders", 0, covert, "KEYS", "orders")
	rocket.Join(covert+"@1", "tasks", wire.Subscription{Topic: "orders", Expression: covert})
	id := sent.Text("msgId")
	offset, err := strconv.ParseInt(id[len(id)-16:], 16, 64)
	testkit.Must(n.t, err)
	n.handles["msgId"] = append(n.handles["msgId"], id)
	n.handles["offset"] = append(n.handles["offset"], fmt.Sprint(offset), "0")
}

func (n *neighbours) rocketMQAs(user string) *rocketmqtest.Client {
	c := rocketmqtest.Dial(n.t, n.rocketMQ)
	c.Sign(user, "signing secret")
	return c
}

func withHTTPLogins(settings map[string]string) { settings["balsa.http.security"] = "plaintext-login" }

// tunnel returns the operator's client for the HTTP routes, which needs no login.
func (c company) tunnel() api.Client {
	return api.Client{Root: "http://any", Transport: api.Tunnel(c.operator().Request)}
}

func (c company) manage(method, path string, body map[string]any) {
	c.t.Helper()
	_, err := c.tunnel().Do(c.context(), method, "/api/"+path, body, nil)
	testkit.Must(c.t, err)
}

// ask sends an HTTP request with a user's login; see withHTTPLogins. The body is JSON or a form.
func (c company) ask(user, method, target, body string) (status int, answer string) {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.context(), method, "http://"+c.HTTPAddress()+target, strings.NewReader(body))
	testkit.Must(c.t, err)
	r.SetBasicAuth(user, "secret")
	for _, consent := range []string{
		console.ChangeHeader, api.BackupHeader, api.BrokerHeader, api.MirrorHeader, api.RebuildHeader, api.RemoteHeader,
	} {
		r.Header.Set(consent, "yes")
	}
	r.Header.Set("Content-Type", "application/json")
	if strings.HasPrefix(target, "/console/") {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}

	response, err := http.DefaultClient.Do(r)
	testkit.Must(c.t, err)
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	testkit.Must(c.t, err)
	return response.StatusCode, string(content)
}

// confusableNames are the names that others have, and their spellings.
var confusableNames = []string{
	"orders", "billing", "jobs", "a.jobs", "@b@orders", "@b@billing", "@a@orders", "@%2F@orders", "", "*", "@", "@b@",
	"b-lead", "@b@b-lead", "outsider", "kafka-cluster", "@b@kafka-cluster", "1", "__consumer_offsets",
	"balsa:vhost:*:*", "balsa:vhost:b:*", "balsa:vhost:/:*", "balsa:queue:/:orders", "balsa:queue:a:jobs",
	"tasks", "b.tasks", "@b@tasks", "taken", "offered", "@b@offered", "_schemas", "@b@_schemas", "../b/tasks",
}

func (n *neighbours) pick(list []string) string { return list[n.IntN(len(list))] }

// value returns a value for a field. The values that are likely to be accepted are listed by field in plausible.
func (n *neighbours) value(field string, plausible map[string][]string) string {
	switch list := slices.Concat(plausible[field], n.handles[field]); {
	case len(list) > 0:
		return n.pick(list)
	case n.IntN(2) == 0:
		return n.pick([]string{"tasks", "tasks", "orders", "billing", "taken"})
	}
	return n.pick(confusableNames)
}

// run calls send as often as the flag says, and then compares what others own. At least so many kinds of requests must
// succeed, or else the test would prove too little.
func (n *neighbours) run(kinds int, send func()) {
	for i := range *teamRequests {
		send()
		n.restoreLead()
		if i%200 == 199 {
			n.furnish("a-lead", "own", "tasks") // it fails where the requests have made something else of that name
		}
	}

	if len(n.accepted) < kinds {
		n.t.Errorf("only %d kinds of requests have succeeded, want %d: %v", len(n.accepted), kinds, n.accepted)
	}
	after := strings.Split(n.outside(), "\n")
	before := strings.Split(n.before, "\n")
	for _, line := range slices.Concat(before, after) {
		if was, is := slices.Contains(before, line), slices.Contains(after, line); was != is {
			n.t.Errorf("seed %d has changed what others own; before: %v, after: %v: %s", *teamSeed, was, is, line)
		}
	}
}

// check notes the response to one request.
func (n *neighbours) check(kind string, succeeded bool, request any, response []byte) {
	n.t.Helper()
	if succeeded {
		n.accepted[kind] = true
	}
	if at := bytes.Index(response, []byte(covert)); at >= 0 {
		excerpt := response[max(at-200, 0):min(at+200, len(response))]
		n.t.Fatalf("seed %d: %s %+v has revealed %q", *teamSeed, kind, request, excerpt)
	}
}

// restoreLead undoes the rules with which the administrator has locked itself out, which would make all further
// requests harmless.
func (n *neighbours) restoreLead() {
	img := n.image()
	denials := slices.DeleteFunc(img.AllACLs(), func(a meta.ACL) bool { return a.Allow || a.Team() != "a" })
	if len(denials) > 0 || slices.ContainsFunc(n.leadRules, func(a meta.ACL) bool { return !img.ACLs.Has(a) }) {
		n.change(meta.SetACLs{Remove: denials, Add: n.leadRules})
	}
}

// outside describes everything that does not belong to team a, with one line for each object.
func (n *neighbours) outside() string {
	img := n.image()
	lines := []string{fmt.Sprint(img.ClusterConfig, img.BrokerConfig, img.Features, img.VHosts, *img.Brokers[1])}
	add := func(owner string, what ...any) {
		if owner != "a" {
			lines = append(lines, fmt.Sprintf("%q", fmt.Sprintf("%v", what)))
		}
	}
	n.describeLogs(img, add)
	n.describeDefinitions(img, add)
	for i, ch := range n.others {
		q, err := ch.QueueDeclarePassive("tasks", true, false, false, false, nil)
		add("", "the queue of connection", i, q, err)
	}
	return strings.Join(lines, "\n")
}

func (n *neighbours) describeLogs(img *meta.Image, add func(owner string, what ...any)) {
	adm := kadm.NewClient(n.operator(kgo.MetadataMinAge(10 * time.Millisecond)))
	for t := range img.Topics() {
		if t.Internal || t.VHost() == "a" {
			continue
		}
		starts, err := adm.ListStartOffsets(n.context(), t.Name)
		testkit.Must(n.t, err)
		ends, err := adm.ListEndOffsets(n.context(), t.Name)
		testkit.Must(n.t, err)
		add("", t.Name, t.ID, t.Configs, len(t.Partitions), starts[t.Name][0].Offset, ends[t.Name][0].Offset)
	}

	groups, err := adm.ListGroups(n.context())
	testkit.Must(n.t, err)
	for _, group := range groups.Groups() {
		if meta.QualifierOf(group) != "a" {
			offsets, err := adm.FetchOffsets(n.context(), group)
			testkit.Must(n.t, err)
			add("", group, offsets.Sorted())
		}
	}
}

func (n *neighbours) describeDefinitions(img *meta.Image, add func(owner string, what ...any)) {
	configured, subscriptions := img.ConfiguredGroups()
	for _, group := range append(configured, subscriptions...) {
		add(meta.QualifierOf(group), group, img.GroupConfig(group))
	}
	for name, user := range img.Users.ByName.All() {
		add(meta.QualifierOf(name), name, user)
	}
	for _, acl := range img.AllACLs() {
		add(acl.Team(), acl)
	}
	if img.ClientQuotas != nil {
		for entity, values := range img.ClientQuotas.Values.All() {
			add(entity.VHost(), entity, values)
		}
	}

	for name, x := range img.Exchanges() {
		add(name.VHost, name, x.Type, x.Arguments)
	}
	for _, bind := range img.AllBindings() {
		owner := bind.Source.VHost
		if t := img.TopicByID(bind.Binding.Topic); t != nil && t.VHost() != "a" {
			owner = t.VHost()
		}
		add(owner, bind)
	}
	for _, name := range img.Policies.Names() {
		owner, p := name.VHost, img.Policies.Get(name)
		if strings.HasPrefix(name.Name, meta.OperatorPrefix) {
			owner = meta.DefaultVHost
		}
		add(owner, name, p.Pattern, p.Definition)
	}
	for _, p := range img.Parameters.All() {
		add(n.ownerOf(img, p), p)
	}
}

// ownerOf returns "a" for the parameters that the team may change.
func (n *neighbours) ownerOf(img *meta.Image, p meta.Parameter) string {
	if t, isShare := img.SharedTopicOf(p); isShare {
		if t != nil && t.ID == n.shared {
			return "a" // Either side can end a share.
		}
		return p.VHost
	}

	switch {
	case p.ParameterKey == meta.RestrictedParameter(p.Name).ParameterKey && p.Name != "":
		return "a" // The broker records these in the background.
	case p.ParameterKey == img.Wall("a").ParameterKey:
		return "a"
	case p.Component == meta.UserLimit:
	case p.User != "":
		return meta.QualifierOf(p.User)
	case p.PermissionOf() != "" && p.VHost == "a":
		return meta.QualifierOf(p.PermissionOf())
	case strings.HasPrefix(p.Component, "role"):
		return p.VHost
	}
	return meta.DefaultVHost
}
