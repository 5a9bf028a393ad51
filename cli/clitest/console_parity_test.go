package clitest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// parityCases are applied in order. Each has a command, and a console action with its fields as a query string.
var parityCases = []struct {
	valid           bool
	command, action string
}{
	{true, "acl allow ann read,write --topic pay", "add-acl?user=ann&operations=read,+write&name=pay"},
	{
		true, "acl deny User:user:ann write --topic pay",
		"add-acl?permission=deny&user=User:user:ann&operations=write&name=pay",
	},
	{
		true, "acl deny CN=a,O=b all --cluster",
		"add-acl?permission=deny&user=CN=a,O=b&operations=all&resource=cluster",
	},
	{
		true, "acl deny * read --topic p --prefix --host 10.0.0.0/8",
		"add-acl?permission=deny&user=*&operations=read&name=p&pattern=prefixed&host=10.0.0.0/8",
	},
	{
		true, "acl deny ann read --queue a,b",
		"add-acl?permission=deny&user=ann&operations=read&resource=queue&name=a,b",
	},
	{
		true, "acl deny ann read --queue * --vhost app",
		"add-acl?permission=deny&user=ann&operations=read&resource=queue&name=*&vhost=app",
	},
	{
		true, "acl deny ann all --vhost app",
		"add-acl?permission=deny&user=ann&operations=all&resource=vhost&name=app",
	},
	{
		true, "acl allow ann two-phase-commit --transactional-id t",
		"add-acl?user=ann&operations=two-phase-commit&resource=transactional-id&name=t",
	},
	{
		false, "acl deny user:ann write --topic pay",
		"add-acl?permission=deny&user=user:ann&operations=write&name=pay",
	},
	{false, "acl deny ann,bob write --topic pay", "add-acl?permission=deny&user=ann,bob&operations=write&name=pay"},
	{false, "acl deny ann* write --topic pay", "add-acl?permission=deny&user=ann*&operations=write&name=pay"},
	{
		false, "acl deny User:a,User:b write --topic pay",
		"add-acl?permission=deny&user=User:a,User:b&operations=write&name=pay",
	},
	{false, "acl deny ann write --topic a,b", "add-acl?permission=deny&user=ann&operations=write&name=a,b"},
	{false, "acl deny ann write --topic a*", "add-acl?permission=deny&user=ann&operations=write&name=a*"},
	{
		false, "acl deny ann write --topic * --prefix",
		"add-acl?permission=deny&user=ann&operations=write&name=*&pattern=prefixed",
	},
	{false, "acl deny ann write --topic=", "add-acl?permission=deny&user=ann&operations=write"},
	{
		false, "acl deny ann write --group g",
		"add-acl?permission=deny&user=ann&operations=write&resource=group&name=g",
	},
	{false, "acl deny ann read --cluster", "add-acl?permission=deny&user=ann&operations=read&resource=cluster"},
	{false, "acl deny ann any --topic pay", "add-acl?permission=deny&user=ann&operations=any&name=pay"},
	{false, "acl deny ann --topic pay", "add-acl?permission=deny&user=ann&operations=,&name=pay"},
	{
		false, "acl deny ann all --topic pay --host web",
		"add-acl?permission=deny&user=ann&operations=all&name=pay&host=web",
	},
	{
		false, "acl deny ann all --topic pay --vhost app",
		"add-acl?permission=deny&user=ann&operations=all&name=pay&vhost=app",
	},
	{true, "acl deny ann all --vhost *", "add-acl?permission=deny&user=ann&operations=all&resource=vhost&name=*"},
	{
		false, "acl deny ann all --queue pay --vhost *",
		"add-acl?permission=deny&user=ann&operations=all&resource=queue&name=pay&vhost=*",
	},
	{true, "acl deny ann all --vhost /", "add-acl?permission=deny&user=ann&operations=all&resource=vhost&name=/"},
	{
		true, "acl remove ann read --topic pay",
		"remove-acl?user=ann&permission=allow&operation=read&resource=topic&name=pay&pattern=literal&host=*",
	},
	{
		false, "acl remove bob read --topic pay",
		"remove-acl?user=bob&permission=allow&operation=read&resource=topic&name=pay&pattern=literal&host=*",
	},

	{true, "user create ann", "create-user?user=ann&password=tulip"},
	{false, "user create ann", "create-user?user=ann&password=tulip"},
	{false, "user create ANONYMOUS", "create-user?user=ANONYMOUS&password=tulip"},
	{true, "user password ann", "set-password?user=ann&password=rose"},
	{true, "user password imported", "set-password?user=imported&password=rose"},
	{false, "user password ann", "set-password?user=ann&password="},
	{false, "user password bob", "set-password?user=bob&password=rose"},
	{true, "user delete ann", "delete-user?user=ann"},
	{false, "user delete ann", "delete-user?user=ann"},

	{true, "queue declare jobs -a x-max-length=5", "declare-queue?queue=jobs&arguments=x-max-length=5"},
	{true, "queue declare log -a x-queue-type=stream", "declare-queue?queue=log&type=stream"},
	{false, "queue declare jobs", "declare-queue?queue=jobs"},
	{false, "queue declare q -a x-max-length=5]", "declare-queue?queue=q&arguments=x-max-length=5]"},
	{false, "queue declare q -a =5", "declare-queue?queue=q&arguments=+=5"},
	{false, "queue declare q --vhost none", "declare-queue?queue=q&vhost=none"},
	{
		true, "exchange declare sales --type topic --internal",
		"declare-exchange?exchange=sales&type=topic&internal=yes",
	},
	{false, "exchange declare amq.new", "declare-exchange?exchange=amq.new"},
	{true, "exchange bind sales jobs --key eu", "bind?exchange=sales&destination=jobs&key=eu"},
	{
		true, "exchange bind amq.topic sales --to-exchange -a n=1",
		"bind?exchange=amq.topic&destination=sales&destination-type=exchange&arguments=n=1",
	},
	{false, "exchange bind sales none", "bind?exchange=sales&destination=none"},
	{true, "exchange unbind sales jobs --key eu", "unbind?exchange=sales&destination=jobs&binding=eu"},
	{false, "exchange unbind sales jobs --key eu", "unbind?exchange=sales&destination=jobs&binding=eu"},
	{
		true, "policy set p --pattern j --priority 2 x-max-length=3",
		"set-policy?policy=p&pattern=j&priority=2&apply-to=all&definition=x-max-length=3",
	},
	{false, "policy set p --pattern ( max-length=3", "set-policy?policy=p&pattern=(&definition=max-length=3"},
	{false, "policy set p --pattern j colour=red", "set-policy?policy=p&pattern=j&definition=colour=red"},
	{
		false, "policy set p --pattern j --priority 2147483648 max-length=3",
		"set-policy?policy=p&pattern=j&priority=2147483648&definition=max-length=3",
	},
	{true, "policy delete p", "delete-policy?policy=p"},
	{false, "policy delete p", "delete-policy?policy=p"},
	{true, "queue purge jobs", "purge-queue?queue=jobs"},
	{false, "queue purge log", "purge-queue?queue=log"},
	{true, "queue delete jobs", "delete-queue?queue=jobs"},
	{false, "queue delete jobs", "delete-queue?queue=jobs"},
	{true, "exchange delete sales", "delete-exchange?exchange=sales"},
	{false, "exchange delete amq.topic", "delete-exchange?exchange=amq.topic"},
}

// One broker receives the commands, one the console's actions, and one the commands that the console prints. All three
// must accept the same inputs and store the same state.
func TestCommandsAndConsoleHaveTheSameOutcomes(t *testing.T) {
	t.Parallel()
	settings := map[string]string{"balsa.http.listen": "127.0.0.1:0"}
	addr, broker := runBroker(t, settings)
	typed, clicked, printed := commands{t, testBroker(t, nil)}, commands{t, addr}, commands{t, testBroker(t, nil)}
	clients := map[commands]operations.Client{}
	for _, c := range []commands{typed, clicked, printed} {
		clients[c] = operations.NewClient(c.client())
		c.feed("definitions import -", `{"users": [{"name": "imported", "tags": [],
			"password_hash": "`+strings.Repeat("A", 48)+`", "hashing_algorithm": "rabbit_password_hashing_sha256"}]}`)
	}
	for _, row := range parityCases {
		action, query, _ := strings.Cut(row.action, "?")
		fields, err := url.ParseQuery(query)
		testkit.Must(t, err)
		run := func(c commands, line string) {
			if fields.Has("password") {
				line += " --password-file -"
			}
			if code, _, stderr := c.runWith(fields.Get("password"), line); (code == 0) != row.valid {
				t.Fatalf("balsa %s: exit code %d: %s", line, code, stderr)
			}
		}
		run(typed, row.command)
		status, command, refusal := postConsoleAction(t, broker.HTTPAddress(), action, fields)
		if (status == http.StatusOK) != row.valid || status >= http.StatusInternalServerError {
			t.Fatalf("%s: status %d: %s", row.action, status, refusal)
		}
		if row.valid { // No word in the table contains a space or a quote.
			command, _, _ = strings.Cut(strings.TrimPrefix(command, "balsa "), " --brokers ")
			run(printed, strings.ReplaceAll(command, "'", ""))
		}
		want := administeredState(t, clients[typed])
		for how, c := range map[string]commands{row.action: clicked, "the printed command " + command: printed} {
			if got := administeredState(t, clients[c]); got != want {
				t.Fatalf("after %s:\n%s\nafter balsa %s:\n%s", how, got, row.command, want)
			}
		}
	}
}

// administeredState returns the ACLs, users, queues, exchanges, bindings and policies of a broker.
func administeredState(t *testing.T, adm operations.Client) string {
	t.Helper()
	rules, err := operations.AllACLs(t.Context(), adm)
	testkit.Must(t, err)
	var acls []string
	for _, r := range rules {
		acls = append(acls, fmt.Sprint(api.DescribeACL(r)))
	}
	slices.Sort(acls)
	users, err := operations.DescribeUsers(t.Context(), adm)
	testkit.Must(t, err)
	definitions, err := adm.API().Definitions(t.Context(), "/")
	testkit.Must(t, err)
	return fmt.Sprintln(acls, users, string(definitions))
}

func postConsoleAction(t *testing.T, address, action string, fields url.Values) (status int, command, refusal string) {
	t.Helper()
	in := map[string]string{}
	for name := range fields {
		in[name] = fields.Get(name)
	}
	body, err := json.Marshal(in)
	testkit.Must(t, err)
	target := "http://" + address + "/v1/console/do/" + action
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, target, bytes.NewReader(body))
	testkit.Must(t, err)
	request.Header.Set(console.ChangeHeader, "yes")
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()
	var answer struct{ Command, Error string }
	testkit.Must(t, json.NewDecoder(response.Body).Decode(&answer))
	return response.StatusCode, answer.Command, answer.Error
}
