package clitest

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestACLs(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("acl list", "USER PERMISSION OPERATION RESOURCE NAME PATTERN HOST")
	c.fails("acl remove alice", base.ExitNotFound, "there is no such rule")
	c.must("acl allow shop --producer --topic orders --transactional-id shop --dry-run", "write topic orders literal * would be added")
	c.must("acl allow shop --producer --topic orders --transactional-id shop",
		"shop allow write topic orders literal * added", "shop allow create topic orders", "shop allow describe topic orders",
		"shop allow write transactional-id shop", "shop allow describe transactional-id shop")
	c.must("acl allow User:billing --consumer --topic ord --group billing --prefix",
		"billing allow read topic ord prefixed", "billing allow describe topic ord prefixed", "billing allow read group billing prefixed")
	c.must("acl deny * write,alter-configs --topic secret --host 10.0.0.7 --host 0:0:0:0:0:0:0:1", "* deny alter-configs topic secret literal 10.0.0.7 added")
	c.must("acl allow ops alter --cluster", "ops allow alter cluster kafka-cluster")

	c.must("acl list --topic orders billing", "billing allow read topic ord prefixed")
	if out := squeezed(c.must("acl list --topic ord --prefix")); out != "USER PERMISSION OPERATION RESOURCE NAME PATTERN HOST "+
		"billing allow read topic ord prefixed * billing allow describe topic ord prefixed *" {
		t.Errorf("rules for a prefix: %s", out)
	}
	c.must("acl list *", "deny write topic secret literal ::1")

	c.must("acl explain billing read orders", "billing may read topic orders: this rule allows it",
		"balsa cluster close", "ord prefixed")
	c.must("acl explain shop write transactional-id:shop", "shop may write transactional-id shop")
	c.must("acl explain ops alter cluster", "ops may alter the cluster")
	var e api.Explanation
	testkit.Must(t, json.Unmarshal([]byte(c.must("acl explain shop write secret --host 10.0.0.7 -o json")), &e))
	if e.Allowed || e.Rule == nil || e.Rule.Permission != "deny" || e.Rule.User != "*" || e.Authorizer != api.AuthorizerOff {
		t.Errorf("%+v", e)
	}

	c.must("acl remove shop --dry-run", "shop allow write topic orders literal * would be removed")
	c.must("acl remove shop write --topic orders", "shop allow write topic orders literal * removed")
	c.must("acl remove shop --producer --topic orders --transactional-id shop", "shop allow create topic orders", "shop allow write transactional-id shop")
	c.must("acl remove --topic secret --host 10.0.0.7", "* deny write topic secret literal 10.0.0.7 removed")
	c.must("acl remove *", "deny write topic secret literal ::1 removed")
	c.must("acl remove ops")
	c.must("acl remove billing")
	if out := squeezed(c.must("acl list -o json")); out != "[]" {
		t.Errorf("left: %s", out)
	}
}

func TestWrongACLs(t *testing.T) {
	c := commands{t, "127.0.0.1:1"} // nobody is asked
	for line, says := range map[string]string{
		"acl allow":                                        "USER is missing",
		"acl allow alice":                                  "specify a resource",
		"acl allow alice --topic t":                        "specify the operations for alice",
		"acl allow alice fly --topic t":                    `"fly" is not an operation; choose from all, read`,
		"acl allow alice read --topic t*":                  "--topic t --prefix",
		"acl allow alice read --prefix":                    "--prefix needs",
		"acl allow alice --producer --group g":             "the given role implies no operation",
		"acl remove":                                       "specify a USER or a resource",
		"acl remove alice --consumer":                      "need --topic",
		"acl explain alice read":                           "RESOURCE",
		"acl explain alice all t":                          "one operation at a time",
		"acl explain alice read table:x":                   "is not a resource",
		"acl allow alice read --queue q --vhost *":         "names one virtual host",
		"acl deny alice read --topic t --host localhost":   "127.0.0.1",
		"acl deny alice read --topic t --host 10.0.0.0/33": "CIDR range",
		"acl deny alice read --topic t --host 10.0.*.*":    "CIDR range",
		"acl deny user:alice read --topic t":               "alice or User:alice",
		"acl deny alice,bob read --topic t":                "one user",
		"acl deny app-* read --topic t":                    "one user",
		"acl deny alice read --topic a,b":                  "--topic a --topic b",
		"acl deny alice write --group g":                   "no request needs write",
	} {
		c.fails(line, base.ExitUsage, says)
	}
}

func TestACLsForQueuesExchangesAndVirtualHosts(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("acl allow mailer --consumer --queue mails --vhost shop",
		"mailer allow read queue mails (vhost shop) literal")
	c.must("acl allow web write --exchange orders", "web allow write exchange orders literal")
	c.must("acl allow owner all --vhost shop", "owner allow all vhost shop literal")
	c.must("acl deny owner read --queue a,b --vhost shop --host 10.0.0.0/8",
		"owner deny read queue a,b (vhost shop) literal 10.0.0.0/8")
	c.must("acl allow web two-phase-commit --transactional-id t", "web allow two-phase-commit transactional-id t")

	c.must("acl explain mailer read queue:mails --vhost shop", "mailer may read queue mails")
	c.must("acl explain mailer read queue:mails", "mailer may not read queue mails")
	c.must("acl explain web write exchange:orders --routing-key k", "web may write exchange orders")
	c.must("acl explain owner read queue:a,b --vhost shop --host 10.1.2.3", "owner may not read", "10.0.0.0/8")
	c.must("acl explain owner read queue:a,b --vhost shop --host 11.1.2.3", "owner may read")
	c.must("acl explain web two-phase-commit transactional-id:t", "web may two-phase-commit")

	c.must("acl list --vhost shop", "owner allow all vhost shop literal")
	c.must("acl remove --queue mails --vhost shop", "mailer allow read queue mails (vhost shop) literal * removed")
	c.must("acl remove web two-phase-commit", "web allow two-phase-commit transactional-id t literal * removed")
}

func TestACLCommandsShowAndRevokeImportedPermissions(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("vhost create shop")
	for _, vhost := range []string{"/", "shop"} {
		body := aclJSON{"configure": "", "write": "", "read": "^q"}
		s.check(s.api("root", http.MethodPut, body, "permissions", vhost, "alice"))
	}
	s.must("acl list alice", "alice allow read permission ^q (vhost shop) regex")
	s.must("acl explain alice read queue:q --vhost shop", "may read", "permission in the virtual host")

	s.must("acl remove alice --vhost shop", "removed")
	s.must("acl explain alice read queue:q --vhost shop", "may not read")
	s.must("acl explain alice read queue:q", "may read")
	s.must("acl remove alice", "removed")
	s.must("acl explain alice read queue:q", "may not read")
}

func TestMonitoringTagShowsAllQueuesButNoMessages(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("vhost create shop")
	for _, queue := range []string{"orders", "hidden"} {
		s.check(s.api("root", http.MethodPut, aclJSON{}, "queues", "shop", queue))
	}
	s.must("acl deny alice all --queue hidden --vhost shop")
	s.check(s.api("root", http.MethodPut, aclJSON{"tags": "monitoring"}, "users", "alice"))

	list, err := s.fetch("alice", http.MethodGet, api.Path("queues"), nil)
	s.check(err)
	if !strings.Contains(string(list), `"orders"`) || strings.Contains(string(list), "hidden") {
		t.Errorf("alice sees %s, want every queue that is not denied", list)
	}
	if list, _ := s.fetch("bob", http.MethodGet, api.Path("queues"), nil); strings.Contains(string(list), "orders") {
		t.Errorf("bob, who has no tag, sees %s", list)
	}
	get := aclJSON{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}
	if err := s.api("alice", http.MethodPost, get, "queues", "shop", "orders", "get"); !errors.Is(err, errRefused) {
		t.Errorf("alice's get returns %v, want a refusal", err)
	}
}

func TestDeletedVirtualHostNamesWhatStays(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("vhost create pay")
	c.must("topic create pay.cards -p 1")
	c.must("acl allow owner all --vhost pay")
	c.feed("schema register pay.orders-value", `"long"`)
	c.feed("schema register other-value", `"string"`)
	code, _, said := c.run("vhost delete pay --yes")
	if code != 0 || !strings.Contains(said, ": pay.cards\n") || !strings.Contains(said, ": pay.orders-value\n") {
		t.Errorf("the deletion exited with %d and said %q, want 0, the topic and the subject", code, said)
	}
	c.must("acl list -o json", "[]")
}

func TestVirtualHostWithSchemasIsNotDeleted(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("vhost create pay")
	c.must("queue declare orders --vhost pay")
	c.feed("schema register pay.orders-value", `"long"`)
	if code, _, said := c.run("vhost delete pay --yes"); code == 0 || !strings.Contains(said, "--permanent") {
		t.Errorf("the deletion exited with %d and said %q, want a refusal that names the remedy", code, said)
	}
	c.must("schema delete pay.orders-value --permanent --yes")
	c.must("vhost delete pay --yes", "pay: deleted")
}

func TestACLsAreSelectedByPermission(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for removed, kept := range map[string]string{"allow": "deny", "deny": "allow"} {
		c.must("acl allow ann read --topic orders")
		c.must("acl deny ann read --topic orders")
		c.must("acl remove ann --"+removed, "ann "+removed)
		c.must("acl list --"+kept, "ann "+kept)
		c.must("acl list -o json --"+removed, "[]")
	}
}
