package console_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/docs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/server/console"
)

var update = flag.Bool("update", false, "write docs/openapi.json, and the tables of docs/http.md")

// operation is one method of one path.
type operation struct {
	pattern, about string
	answers        []reflect.Type // the possible response types; empty if the response is not JSON
	query          []console.Field
	consent        string // the header that must be "yes"
	body           []console.Field
	request        reflect.Type // the type of a JSON body that has no list of fields
}

func answer[T any]() []reflect.Type { return []reflect.Type{reflect.TypeFor[T]()} }

func query(names ...string) (all []console.Field) {
	for _, name := range names {
		all = append(all, console.Field{Name: name})
	}
	return all
}

// brokerOperations lists the routes of package admin. Its options return values of type any, so the types are named
// here.
func brokerOperations() []operation {
	all := []operation{
		{
			pattern: "GET /v1/cluster",
			about:   "Brokers, controller, unhealthy partitions and local replicas, as this broker sees them.",
			answers: answer[api.ClusterStatus](), query: query("local", "partitions", "topic", "offset"),
		},
		{
			pattern: "GET /v1/safety", about: "Which brokers can stop now, and what would stop with each.",
			answers: answer[api.Safety](),
		},
		{pattern: "GET /v1/config", about: "The effective settings, without secrets.", answers: answer[[]api.SettingStatus]()},
		{pattern: "GET /v1/traffic", about: "Counters of records and bytes, and the lag of the groups that this broker coordinates.", answers: answer[server.Traffic]()},
		{
			pattern: "GET /v1/pulse", about: "The rates and the load of this broker, and its stuck consumers.",
			answers: answer[api.Pulse](), query: query("curves", "topics", "groups", "queue", "memory"),
		},
		{pattern: "GET /v1/pulse/lag", about: "The lag of a group in the last hour, if this broker coordinates it.", answers: answer[api.LagHistory](), query: query("group", "partition")},
		{pattern: "GET /v1/metadata", about: "Brokers and topics in the metadata.", answers: answer[api.MetadataStatus]()},
		{pattern: "GET /v1/raft", about: "The state of Raft.", answers: answer[cluster.RaftStatus]()},
		{
			pattern: "GET /v1/access", about: "Whether ACLs are enforced. With a user: whether that user is allowed an operation, and why.",
			answers: append(answer[api.AccessStatus](), answer[api.Explanation]()...),
			query:   query("user", "operation", "resource", "name", "host", "vhost", "key", "token_group", "upgrade"),
		},
		{
			pattern: "GET /v1/holdups", about: "The queues and clients that this broker is holding back, by reason.",
			answers: answer[[]api.Holdups](), query: query("topic"),
		},
		{
			pattern: "GET /v1/drops", about: "The messages that this broker has dropped, by object and reason.",
			answers: answer[[]api.Dropped](),
		},
		{
			pattern: "GET /v1/usage", about: "The storage and traffic of the virtual hosts that the user may describe.",
			answers: answer[api.Usage](), query: query("vhost", "since", "until", "daily"),
		},
		{
			pattern: "GET /v1/usage/limit-check", about: "The dry run of a change of a virtual host's limit.",
			query: query("vhost", "name", "value"),
		},
		{
			pattern: "GET /v1/checklist", about: "This broker's results for the production checklist.",
			answers: answer[[]api.Check](),
		},
		{pattern: "GET /v1/closure", about: "How far the cluster is closed.", answers: answer[api.Closure]()},
		{
			pattern: "POST /v1/closure", about: "Close or open the cluster.", answers: answer[api.ClosureChange](),
			request: reflect.TypeFor[api.ClosureChange](), consent: api.BrokerHeader,
		},
		{pattern: "GET /v1/ca", about: "The CA that the cluster has made.", answers: answer[api.Authority]()},
		{
			pattern: "POST /v1/join-tokens", about: "Create a token with which new brokers can join.",
			answers: answer[api.JoinToken](), query: query("expires"), consent: api.BrokerHeader,
		},
		{
			pattern: "GET /v1/broker-credentials", about: "The generation of the brokers' credentials.",
			answers: answer[api.BrokerCredentials](),
		},
		{
			pattern: "POST /v1/broker-credentials", about: "Begin a new generation of the brokers' credentials.",
			answers: answer[api.BrokerCredentials](), consent: api.BrokerHeader,
		},
		{pattern: "GET /v1/zeromq", about: "The ZeroMQ endpoints on this broker.", answers: answer[[]api.Endpoint]()},
		{
			pattern: "GET /v1/zeromq/server-key", about: "The cluster's public CURVE key.",
			answers: answer[api.ServerKey](),
		},
		{
			pattern: "POST /v1/zeromq/server-key", about: "Replace the cluster's CURVE key.",
			answers: answer[api.ServerKey](), consent: api.BrokerHeader,
		},
		{
			pattern: "GET /v1/zeromq/keys", about: "The public CURVE keys of all users.",
			answers: answer[[]api.CurveKey](),
		},
		{
			pattern: "POST /v1/zeromq/keys", about: "Give a user a public CURVE key.",
			answers: answer[api.CurveKey](), query: query("user", "key"), consent: api.BrokerHeader,
		},
		{
			pattern: "DELETE /v1/zeromq/keys", about: "Remove a user's public CURVE key.",
			answers: answer[api.CurveKey](), query: query("user", "key"), consent: api.BrokerHeader,
		},
		{pattern: "GET /v1/clients", about: "The connections of clients to this broker.", answers: answer[[]api.Connection]()},
		{
			pattern: "GET /v1/rocketmq/groups", about: "The cluster's RocketMQ consumer groups that the user may describe, with their members.",
			answers: answer[[]api.RocketMQGroup](),
		},
		{
			pattern: "DELETE /v1/clients/{name}", about: "Close a client's connection to this broker.", answers: answer[api.ClosedConnection](),
			query: query("reason"), consent: api.BrokerHeader,
		},
		{
			pattern: "GET " + api.RevocationsPath, about: "The revoked client certificates.",
			answers: answer[[]api.Revocation](),
		},
		{
			pattern: "PUT " + api.RevocationsPath + "/{id}", about: "Revoke a client certificate.",
			answers: answer[api.Revocation](), query: query("subject"), consent: api.BrokerHeader,
		},
		{
			pattern: "DELETE " + api.RevocationsPath + "/{id}", about: "Undo the revocation of a certificate.",
			answers: answer[api.Revocation](), consent: api.BrokerHeader,
		},
		{
			pattern: "GET " + api.RolesPath, about: "The roles of a virtual host.",
			answers: answer[[]api.Role](), query: query("vhost"),
		},
		{
			pattern: "PUT " + api.RolesPath + "/{role}", about: "Create a role unless it exists.",
			answers: answer[api.Role](), query: query("vhost"), consent: api.BrokerHeader,
		},
		{
			pattern: "DELETE " + api.RolesPath + "/{role}", about: "Delete a role and its ACLs.",
			answers: answer[api.Role](), query: query("vhost"), consent: api.BrokerHeader,
		},
		{
			pattern: "PUT " + api.RolesPath + "/{role}/members/{member}", about: "Add a user or a group to a role.",
			answers: answer[api.Role](), query: query("vhost"), consent: api.BrokerHeader,
		},
		{
			pattern: "DELETE " + api.RolesPath + "/{role}/members/{member}", about: "Remove a member from a role.",
			answers: answer[api.Role](), query: query("vhost"), consent: api.BrokerHeader,
		},
		{pattern: "GET /v1/log", about: "The end of the log, as text."},
		{pattern: "GET /v1/goroutines", about: "The stacks of all goroutines, as text."},
		{pattern: "GET /v1/brokers/{node}", about: "The leaderships and replicas that a broker still has.", answers: answer[api.BrokerState]()},
	}
	for _, o := range [][2]string{
		{"POST /v1/brokers/{node}/drain", "Drain a broker."},
		{"DELETE /v1/brokers/{node}/drain", "Undrain a broker."},
		{"POST /v1/brokers/{node}/decommission", "Decommission a broker."},
		{"DELETE /v1/brokers/{node}/decommission", "Cancel a decommission."},
	} {
		all = append(all, operation{pattern: o[0], about: o[1], answers: answer[api.BrokerState](), consent: api.BrokerHeader})
	}
	all = append(all,
		operation{pattern: "GET /v1/backups", about: "The backups in the object store, newest first.", answers: answer[api.BackupList](), query: query("cluster")},
		operation{pattern: "GET /v1/backups/status", about: "The schedule, the last backup, and the progress of jobs and restores.", answers: answer[api.BackupStatus]()},
		operation{
			pattern: "POST /v1/backups", about: "Start a backup of the cluster, or of one virtual host.",
			answers: answer[api.BackupJob](), consent: api.BackupHeader, query: query("vhost"),
		},
		operation{pattern: "POST /v1/backups/{backup}/verify", about: "Start to verify a backup.", answers: answer[api.BackupJob](), consent: api.BackupHeader},
		operation{
			pattern: "POST /v1/restore", answers: answer[api.Restore](),
			about:   "Start or plan a restore of the cluster, a virtual host, a topic or a queue.",
			consent: api.BackupHeader, request: reflect.TypeFor[api.RestoreRequest](),
		},
		operation{
			pattern: "POST /v1/restore/resume", about: "End the hold of restored topics and queues.",
			answers: answer[api.Resumed](), consent: api.BackupHeader, request: reflect.TypeFor[api.ResumeRequest](),
		},
		operation{
			pattern: "DELETE /v1/backups/{backup}", about: "Delete a backup.",
			answers: answer[api.BackupDeletion](), query: query("dry_run"), consent: api.BackupHeader,
		},
		operation{pattern: "GET /v1/restore/cancel", about: "Check whether the restore can be cancelled.", answers: answer[api.Restore]()},
		operation{pattern: "DELETE /v1/restore", about: "Cancel the restore of a topic or queue.", answers: answer[api.Restore](), consent: api.BackupHeader},
		operation{pattern: "GET /v1/remote", about: "The health of the object store on each broker, and pending uploads.", answers: answer[api.RemoteStatus]()},
		operation{pattern: "POST /v1/remote/check", about: "Test the object store from every broker.", answers: answer[api.RemoteCheck](), consent: api.RemoteHeader},
		operation{pattern: "POST /v1/remote/marker", about: "Create the cluster's marker in the object store.", answers: answer[api.RemoteOwner](), consent: api.RemoteHeader},
		operation{
			pattern: "GET /v1/remote/take-over/{cluster}", about: "Check a take-over, and show what it could delete.",
			answers: answer[api.TakeOverPlan](), query: query("force"),
		},
		operation{
			pattern: "POST /v1/remote/take-over/{cluster}", about: "Take over the objects of a stopped cluster.",
			answers: answer[api.RemoteOwner](), query: query("force"), consent: api.RemoteHeader,
		},
		operation{
			pattern: "DELETE /v1/remote/take-over/{cluster}", about: "Undo a take-over.",
			answers: answer[api.RemoteOwner](), query: query("dry_run"), consent: api.RemoteHeader,
		},
		operation{
			pattern: "GET /v1/remote/claims", about: "Which clusters need objects of this one and the reverse, and what each occupies.",
			answers: answer[api.RemoteClaims](),
		},
		operation{
			pattern: "DELETE /v1/remote/claims/{cluster}", about: "Release the claims of a stopped cluster.",
			answers: answer[api.RemoteClaims](), query: query("dry_run"), consent: api.RemoteHeader,
		},
	)
	pair := func(path, look, do, consent string, answers []reflect.Type, q ...string) {
		all = append(all, operation{pattern: "GET " + path, about: look, answers: answers, query: query(q...)},
			operation{pattern: "POST " + path, about: do, answers: answers, query: query(q...), consent: consent})
	}
	pair("/v1/rebuild/{topic}/{partition}/{node}", "Whether a replica can be rebuilt.", "Rebuild the replica.", api.RebuildHeader, answer[api.Rebuild]())
	pair("/v1/recovery", "What the recovery of all partitions without a majority would lose.", "Recover these partitions.", api.AcceptHeader, answer[[]*api.RecoveryPlan]())
	pair("/v1/recovery/{topic}", "What the recovery of one topic would lose.", "Recover the topic.", api.AcceptHeader, answer[[]*api.RecoveryPlan]())
	pair("/v1/recovery/{topic}/{partition}", "What the recovery of one partition would lose.", "Recover the partition.", api.AcceptHeader, answer[api.RecoveryPlan](), "node")
	return append(all, mirrorOperations()...)
}

func mirrorOperations() []operation {
	all := []operation{
		{pattern: "GET /v1/mirrors", about: "A summary of each mirror.", answers: answer[[]api.Mirror]()},
		{
			pattern: "GET /v1/mirrors/{name}", about: "The status of a mirror, with its topics and groups.",
			answers: answer[api.Mirror](), query: query("partitions"),
		},
		{
			pattern: "POST /v1/mirrors", about: "Create a mirror.", answers: answer[api.Mirror](),
			consent: api.MirrorHeader, request: reflect.TypeFor[api.NewMirror](), query: query("at"),
		},
	}
	about := map[api.MirrorAction]string{
		api.MirrorAlter:    "Change the settings of a mirror.",
		api.MirrorPause:    "Stop all requests to the source.",
		api.MirrorResume:   "Continue a paused mirror.",
		api.MirrorPromote:  "Make the topics writable once everything is copied.",
		api.MirrorCancel:   "Cancel a promotion or a reversal that is still waiting.",
		api.MirrorFailover: "Make the topics writable now, without asking the source.",
		api.MirrorReverse:  "Promote the topics, and let the source copy them from this cluster.",
		api.MirrorReset:    "Delete copies, so that they are copied again.",
		api.MirrorDelete:   "Delete a mirror.",
	}
	for _, do := range api.MirrorActions {
		method, path := do.Route("/v1/mirrors/{name}")
		all = append(all, operation{
			pattern: method + " " + path, about: about[do], answers: answer[api.MirrorResult](),
			consent: api.MirrorHeader, request: reflect.TypeFor[api.MirrorChange](),
		})
	}
	verification := answer[api.Verification]()
	return append(all, operation{
		pattern: "POST /v1/mirror-check", about: "Check whether a source can be copied, without changing anything.",
		answers: answer[api.MirrorCheck](), consent: api.MirrorHeader, request: reflect.TypeFor[api.MirrorCheckRequest](),
	}, operation{
		pattern: "POST /v1/mirror-verifications", about: "Start to compare a mirror with its source, on this broker.",
		answers: verification, consent: api.MirrorHeader, query: query("mirror", "topics"),
	}, operation{
		pattern: "GET /v1/mirror-verifications/{id}", answers: verification,
		about: "The progress of a comparison. It is abandoned a minute after the last request.",
	}, operation{
		pattern: "DELETE /v1/mirror-verifications/{id}", about: "Stop a comparison.", answers: verification,
		consent: api.MirrorHeader,
	}, operation{
		pattern: "GET /v1/mirror-definitions", answers: answer[api.MirrorDefinitions](),
		query: query("since", "copied_from"),
		about: "For a mirror in another cluster: the users, quotas, exchanges and policies of this one.",
	}, operation{
		pattern: "POST /v1/mirror-ledgers", answers: answer[api.MirrorLedgers](),
		about:   "For a mirror in another cluster: the state of the messages in the queues of this one.",
		consent: api.MirrorHeader, request: reflect.TypeFor[api.MirrorLedgerRequest](),
	}, operation{
		pattern: "GET /v1/mirror-team-topics", answers: answer[api.MirrorTeamTopics](), query: query("since"),
		about: "For a mirror in another cluster: the names of the topics that belong to teams.",
	}, operation{
		pattern: "POST /v1/mirror-reversal", answers: answer[api.MirrorReversalResult](),
		about:   "For a mirror in another cluster: close the topics of this one, or begin to copy them.",
		consent: api.MirrorHeader, request: reflect.TypeFor[api.MirrorReversal](),
	})
}

func viewOperations() (all []operation) {
	for _, w := range console.Views() {
		all = append(all, operation{pattern: "GET /v1/console/" + w.Name, about: w.About, answers: []reflect.Type{w.Answer}, query: w.Fields})
		if w.Name == "message" {
			all = append(all, operation{pattern: "GET /v1/console/value", about: "The whole value of a record, as a file.", query: w.Fields})
		}
	}
	return append(all, operation{pattern: "GET /v1/console/openapi.json", about: "This OpenAPI description.", answers: answer[object]()})
}

func actionOperations() (all []operation) {
	for _, a := range console.Actions() {
		all = append(all, operation{
			pattern: "POST /v1/console/do/" + a.Name, about: a.About, answers: []reflect.Type{a.Answer}, consent: console.ChangeHeader, body: a.Fields,
			query: []console.Field{{Name: "preview", Help: "true: only preview the change.", Choices: []string{"false", "true"}}},
		})
	}
	return all
}

func fieldSchema(f console.Field) object {
	schema := object{"type": "string"}
	if f.Choices != nil {
		schema["enum"] = f.Choices
	}
	if f.Help != "" {
		schema["description"] = f.Help
	}
	return schema
}

func (o operation) describe(s schemas) object {
	content := func(kind string, schema object) object { return object{kind: object{"schema": schema}} }
	parameters := []any{}
	for _, name := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(o.pattern, -1) {
		parameters = append(parameters, object{"name": name[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	for _, f := range o.query {
		parameters = append(parameters, object{"name": f.Name, "in": "query", "required": f.Required, "schema": fieldSchema(f)})
	}
	if o.consent != "" {
		parameters = append(parameters, object{"name": o.consent, "in": "header", "required": true, "schema": object{"const": "yes"}})
	}
	good, bad := content("text/plain", object{"type": "string"}), content("text/plain", object{"type": "string"})
	if strings.Contains(o.pattern, "/console/") {
		good, bad = object{"application/octet-stream": object{}}, content("application/json", s.of(reflect.TypeFor[console.Refusal]()))
	}
	if len(o.answers) > 0 {
		schema := s.of(o.answers[0])
		if len(o.answers) > 1 {
			schema = object{"anyOf": []any{schema, s.of(o.answers[1])}}
		}
		good = content("application/json", schema)
	}
	out := object{"summary": o.about, "parameters": parameters, "responses": object{
		"200": object{"description": "The result.", "content": good}, "default": object{"description": "The reason for the failure.", "content": bad},
	}}
	if o.request != nil {
		out["requestBody"] = object{"content": content("application/json", s.of(o.request))}
	}
	if o.body != nil {
		properties, required := object{}, []any{}
		for _, f := range o.body {
			if properties[f.Name] = fieldSchema(f); f.Required {
				required = append(required, f.Name)
			}
		}
		out["requestBody"] = object{"content": content("application/json", object{"type": "object", "properties": properties, "required": required, "additionalProperties": false})}
	}
	return out
}

// openAPI has a line for each path and each schema, so that a change shows where it is.
func openAPI(t *testing.T) string {
	s, paths := schemas{}, object{}
	for _, o := range slices.Concat(viewOperations(), actionOperations(), brokerOperations()) {
		method, at, _ := strings.Cut(o.pattern, " ")
		if paths[at] == nil {
			paths[at] = object{}
		}
		paths[at].(object)[strings.ToLower(method)] = o.describe(s)
	}
	lines := func(all object) string {
		var out []string
		for _, name := range slices.Sorted(maps.Keys(all)) {
			j, err := json.Marshal(all[name])
			testkit.Must(t, err)
			out = append(out, fmt.Sprintf("  %q: %s", name, j))
		}
		return strings.Join(out, ",\n")
	}
	return `{
"openapi": "3.1.0",
"info": {"title": "Balsa", "version": "1", "description": "The paths below /v1 of a broker's HTTP port. The page HTTP of the manual explains them."},
"security": [{}, {"basic": []}, {"bearer": []}],
"paths": {
` + lines(paths) + `
},
"components": {"securitySchemes": {"basic": {"type": "http", "scheme": "basic"}, "bearer": {"type": "http", "scheme": "bearer"}}, "schemas": {
` + lines(s) + "\n}}}\n"
}

// viewTable lists the views for the manual, with the required parameters in bold.
func viewTable() string {
	lines := []string{"| View | Parameters | Response |", "|---|---|---|"}
	for _, o := range viewOperations() {
		var names []string
		for _, f := range o.query {
			if f.Required {
				names = append(names, "**"+f.Name+"**")
			} else {
				names = append(names, f.Name)
			}
		}
		view := strings.TrimPrefix(o.pattern, "GET /v1/console/")
		lines = append(lines, fmt.Sprintf("| `%s` | %s | %s |", view, strings.Join(names, ", "), o.about))
	}
	return strings.Join(lines, "\n") + "\n"
}

// actionList names the actions for the manual. The OpenAPI description explains their fields.
func actionList() string {
	var names []string
	for _, o := range actionOperations() {
		_, action, _ := strings.Cut(o.pattern, "/do/")
		names = append(names, "`"+action+"`")
	}
	return "The actions are " + strings.Join(names, ", ") + ".\n"
}

// The OpenAPI description and the tables of the manual are generated from the tables and types of the code.
func TestOpenAPIIsThatOfTheCode(t *testing.T) {
	page, err := docs.Pages.ReadFile("http.md")
	testkit.Must(t, err)
	wantPage := string(page)
	for pattern, want := range map[string]string{
		`\| View \| Parameters .*\n(\|.*\n)*`: viewTable(),
		`The actions are .*\n`:                actionList(),
	} {
		old := regexp.MustCompile(pattern)
		if !old.MatchString(wantPage) {
			t.Errorf("docs/http.md has nothing that matches %s", pattern)
		}
		wantPage = old.ReplaceAllLiteralString(wantPage, want)
	}
	if *update {
		testkit.Must(t, os.WriteFile("../../docs/openapi.json", []byte(openAPI(t)), 0o644))
		testkit.Must(t, os.WriteFile("../../docs/http.md", []byte(wantPage), 0o644))
	} else if string(docs.OpenAPI) != openAPI(t) || string(page) != wantPage {
		t.Error("docs/openapi.json or docs/http.md is out of date: go test ./server/console -run TestOpenAPIIsThatOfTheCode -update")
	}
}

// Every route below /v1 is described, except those that brokers use among themselves.
func TestOpenAPIHasEveryPath(t *testing.T) {
	t.Parallel()
	b := start(t)
	var want, got []string
	for _, pattern := range b.server.HTTPPatterns() {
		if strings.Contains(pattern, " /v1/") {
			want = append(want, pattern)
		}
	}
	for _, o := range brokerOperations() {
		got = append(got, o.pattern)
	}
	slices.Sort(want)
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("described:\n%q\nserved:\n%q", got, want)
	}
}

// The responses of a running broker match the description that it serves, and every view has a page.
func TestAnswersFitOpenAPI(t *testing.T) {
	t.Parallel()
	b := start(t, "balsa.remote.url", "file://"+filepath.ToSlash(t.TempDir()))
	b.fill("orders", "billing", "jobs", "text")
	testkit.Until(t, "the controller serves backups", func() bool { return b.send("GET", "/v1/backups/status", "").status == http.StatusOK })
	var description struct {
		Paths map[string]map[string]struct {
			Responses map[string]struct {
				Content map[string]struct{ Schema object }
			}
		}
		Components struct{ Schemas schemas }
	}
	b.get("openapi.json", &description)
	check := func(method, path string, got reply, response string) {
		t.Helper()
		var value any
		schema := description.Paths[path][method].Responses[response].Content["application/json"].Schema
		if schema == nil || (got.status == http.StatusOK) != (response == "200") || json.Unmarshal([]byte(got.body), &value) != nil {
			t.Errorf("%s: %d %s", path, got.status, got.body)
		} else if err := description.Components.Schemas.check(schema, value, path); err != nil {
			t.Error(err)
		}
	}
	values := map[string]string{"topic": "orders", "group": "billing", "queue": "jobs", "exchange": "jobs", "partition": "0", "offset": "0"}
	b.register("orders-value", object{"schema": orderV1})
	values["mirror"], values["subject"] = "old", "orders-value"
	b.call("PUT", nil, "vhosts", "shop")
	values["vhost"] = "shop"
	values["broker"], values["connection"] = "1", b.connect("bystander").Name
	verification := b.verifiedMirror("old")
	b.moveIn("rabbit")
	for _, o := range viewOperations() {
		path := strings.TrimPrefix(o.pattern, "GET ")
		if strings.HasSuffix(path, "/rabbitmq-mirror") {
			check("get", path, b.send("GET", path+"?mirror=rabbit", ""), "200")
		} else if o.answers != nil {
			check("get", path, b.send("GET", path+required(o.query, values), ""), "200")
		}
	}
	const query = "?curves=true&queue=jobs&topics=true&group=billing&memory=true"
	for _, o := range brokerOperations() {
		needsFault := strings.Contains(o.pattern, "{partition}") || strings.Contains(o.pattern, "{cluster}") ||
			o.pattern == "GET /v1/restore/cancel" || o.pattern == "GET /v1/ca"
		if path, isGet := strings.CutPrefix(o.pattern, "GET "); isGet && o.answers != nil && !needsFault {
			names := strings.NewReplacer("{node}", "1", "{topic}", "orders", "{name}", "old", "{id}", verification)
			check("get", path, b.send("GET", names.Replace(path)+query, ""), "200")
		}
	}

	// Only a cluster that accepts logins has a CA.
	offer := func(s *meta.Security) { s.Logins = meta.LoginsOffered }
	testkit.Must(t, b.server.Services().Node.Admin.ChangeSecurity(t.Context(), offer))
	testkit.Until(t, "the cluster has a CA", func() bool { return b.send("GET", "/v1/ca", "").status == http.StatusOK })
	check("get", "/v1/ca", b.send("GET", "/v1/ca", ""), "200")
	check("post", "/v1/console/do/reset-offsets", b.try("reset-offsets", "group", "billing"), "200")
	check("get", "/v1/console/topic", b.send("GET", "/v1/console/topic?topic=none", ""), "default")
}
