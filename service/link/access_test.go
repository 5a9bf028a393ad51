package link_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestPasswordIsUsedAndNeverShown(t *testing.T) {
	t.Parallel()
	here, there := start(t), startClosed(t)
	there.hire("app", "")
	there.fill("a", 10)
	from := func(password string) string {
		return "src-queue=a dest-uri=amqp:// dest-queue=b dest-add-forward-headers=true " +
			"src-uri=amqp://app:" + password + "@" + there.AMQPAddress()
	}

	here.refuses("PUT"+shovelPath, value(from("(hidden)")), http.StatusBadRequest, "does not have the password")
	here.shovel(from("wrong-secret"))
	here.await(api.LinkError, "Login was refused")
	here.shovel(from("secret"))
	here.shovel(from("(hidden)") + " src-prefetch-count=5")
	here.await(api.LinkRunning, "")

	shown := fmt.Sprint(here.expect("b", 0, 10)[0].Headers)
	for path := range strings.FieldsSeq("parameters shovels links definitions connections parameters/link-state") {
		shown += here.must("GET /api/"+path, "")
	}
	for line := range strings.Lines(shown + here.must("GET /v1/log", "")) {
		if strings.Contains(line, "secret@") || strings.Contains(line, `"secret"`) {
			t.Errorf("the password is in %s", line)
		}
	}
	here.refuses("GET /api/parameters/link-state/VHOST/shovel%20s", "", http.StatusNotFound, "")
}

// A standby gets the definition, but neither the password nor the right to run it.
func TestCopiedDefinitionDoesNotRun(t *testing.T) {
	t.Parallel()
	primary, standby := start(t), start(t)
	primary.shovel(aToB)
	primary.must("PUT"+shovelPath+"2", value(aToB+"src-uri=amqp://app:secret@"+newRelay(t, primary.Address).address))

	for _, d := range primary.Services().Mirrors.Definitions(0, "").Definitions {
		command, err := meta.DecodeCommand(d.Command)
		testkit.Must(t, err)
		if _, isParameter := command.(meta.SetParameters); isParameter {
			testkit.Must(t, standby.Services().Node.Lease.ChangeEverywhere(t.Context(), command))
		}
	}
	standby.await(api.LinkPaused, "")
	standby.refuses("POST"+shovelPath+"2/resume", "", http.StatusBadRequest, "does not have the password")
	standby.must("DELETE"+shovelPath+"2", "")
	standby.await(api.LinkPaused, "another cluster")
	standby.must("POST"+shovelPath+"/resume", "")
	standby.await(api.LinkRunning, "")
}

func TestLinkHasItsOwnersPermissions(t *testing.T) {
	t.Parallel()
	operator := startClosed(t)
	operator.fill("a", 10)
	operator.declare("b", "")
	operator.hire("app", "").refuses("PUT"+shovelPath, value(aToB), http.StatusForbidden, "")

	ann := operator.hire("ann", "administrator")
	operator.must("PUT /api/permissions/VHOST/ann", `{"configure": ".*", "write": ".*", "read": "^other$"}`)
	ann.shovel(aToB)
	operator.await(api.LinkError, "ACCESS_REFUSED")
	operator.hire("ann", "administrator")
	operator.expect("b", 0, 10)

	// Only an impersonator passes on the names of other users.
	operator.send("", "a", amqp.Publishing{UserId: "guest"})
	operator.await(api.LinkError, "user_id")
	operator.hire("ann", "administrator,impersonator")
	operator.take("b", 1)

	// A new user of the same name does not inherit the link.
	operator.must("DELETE /api/users/ann", "")
	operator.hire("ann", "administrator")
	operator.await(api.LinkError, "its owner was deleted")
	operator.hire("bob", "administrator").must("POST"+shovelPath+"/resume", "")
	if owner := operator.await(api.LinkRunning, "").Owner; owner != "bob" {
		t.Errorf("the resumed link belongs to %q, want bob", owner)
	}
}

func TestTeamReachesOnlyWhatItIsAllowed(t *testing.T) {
	t.Parallel()
	operator, outside := startClosed(t), start(t)
	shop := operator.in("shop")
	lead := shop.hire("@shop@lead", "administrator")
	operator.fill("a", 5)
	shop.fill("a", 10)
	const hosts = " /api/parameters/link-hosts/VHOST/allowed"
	outward := aToB + "dest-uri=" + outside.uri()

	lead.refuses("PUT"+shovelPath, value(aToB), http.StatusForbidden, "allow this team to have links")
	lead.refuses("PUT"+hosts, `{"value": []}`, http.StatusForbidden, "")
	shop.must("PUT"+hosts, `{"value": []}`)
	lead.refuses("PUT"+shovelPath, value(outward), http.StatusForbidden, "to dial "+outside.Address)
	lead.refuses("PUT"+shovelPath, value(aToB+"src-uri=amqp:///other"), http.StatusForbidden, "outside the team")
	lead.refuses("DELETE"+hosts, "", http.StatusForbidden, "")

	// For a member, a URI without a virtual host means its own.
	lead.shovel(aToB)
	lead.await(api.LinkRunning, "")
	shop.expect("b", 0, 10)
	operator.awaitReady("a", 5)

	shop.must("PUT"+hosts, `{"value": ["`+outside.Address+`"]}`)
	withFile := aToB + "dest-uri=amqps://" + outside.Address + "?cacertfile=/etc/hostname"
	lead.refuses("PUT"+shovelPath, value(withFile), http.StatusForbidden, "files on the brokers")
	lead.shovel(outward)
	lead.await(api.LinkRunning, "")
	shop.must("PUT"+hosts, `{"value": []}`)
	lead.await(api.LinkError, "to dial "+outside.Address)

	// The operator's links are not the team's, even in its virtual host.
	operator.must("PUT"+shovelPath+"2", value(aToB))
	shop.shovel(outward + " src-uri=amqp:///shop")
	lead.refuses("PUT"+shovelPath, value(aToB), http.StatusForbidden, "only an administrator of the cluster")
	lead.refuses("DELETE"+shovelPath, "", http.StatusForbidden, "only an administrator of the cluster")
	for _, list := range []string{"links", "shovels", "parameters", "definitions"} {
		if answer := lead.must("GET /api/"+list, ""); strings.Contains(answer, `"s2"`) {
			t.Errorf("the team's %s are %s", list, answer)
		}
	}
}

func TestImportStartsLinksAfterTheirQueues(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.fill("a", 5)
	const file = `{
		"parameters": [
			{"component": "shovel", "vhost": "/", "name": "s", "value":
				{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}},
			{"component": "federation-upstream", "vhost": "/", "name": "u", "value": {"uri": "amqp://a:(hidden)@old"}}],
		"queues": [{"vhost": "/", "name": "b", "durable": true, "arguments": {"x-max-length": 7}}]}`
	report := s.must("POST /api/definitions?report=true&rename-vhost=/=moved", file)
	if !strings.Contains(report, "lacks the password") || strings.Contains(report, `"not_taken":["`) {
		t.Errorf("the import reports %s", report)
	}

	// The shovel has moved with its virtual host.
	moved := s.in("moved")
	moved.refuses("POST /api/parameters/federation-upstream/VHOST/u/resume", "", http.StatusBadRequest, "password")
	moved.await(api.LinkRunning, "")
	moved.send("", "a", numbered(0, 3)...)
	moved.expect("b", 0, 3)
	s.awaitReady("a", 5)
	if queue := moved.must("GET /api/queues/VHOST/b", ""); !strings.Contains(queue, `"x-max-length":7`) {
		t.Errorf("the queue is %s", queue)
	}
}
