package clitest

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// teamCluster is a secured broker with the virtual host shop, its administrator shop-lead, and its user shop-app.
type teamCluster struct {
	commands
	data     string
	password string // the flag for a new user's password
}

func startTeamCluster(t *testing.T, set map[string]string) (c teamCluster, root string) {
	c.data, c.password = filepath.Join(t.TempDir(), "data"), " --password-file "+writeFile(t, "right")
	settings := map[string]string{
		"log.dirs": c.data, "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,AMQP:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512", "connection.failed.authentication.delay.ms": "0",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:root",
	}
	maps.Copy(settings, set)
	c.commands = commands{t, testBroker(t, settings)}
	c.must("user create root --local --data-dir " + c.data + c.password)

	root = c.as("root", "right")
	c.must("vhost create shop" + root)
	c.must("user create shop-lead --vhost shop"+c.password+root, "shop-lead")
	c.must("user create shop-app --vhost shop --local --data-dir " + c.data + c.password)
	c.must("acl allow shop-lead admin --vhost shop"+root, "@shop@shop-lead allow alter cluster @shop@kafka-cluster")
	return c, root
}

// as returns the flag with which a command logs in.
func (c teamCluster) as(user, password string) string {
	return " --client-config " + writeFile(c.t, fmt.Sprintf("security.protocol=SASL_PLAINTEXT\n"+
		"sasl.mechanism=PLAIN\nsasl.username=%s\nsasl.password=%s\n", user, password))
}

// prints runs a command whose output must have one text, and lack another.
func (c teamCluster) prints(line, has, lacks string) {
	c.t.Helper()
	if out := c.must(line, has); strings.Contains(out, lacks) {
		c.t.Errorf("balsa %s printed\n%s\nwant nothing about %s", line, out, lacks)
	}
}

func TestOperatorEntersATeam(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	inShop := " --vhost shop" + root
	c.must("topic create orders outside -p 1" + root)
	c.must("topic create orders -p 1"+inShop, "orders")
	c.must("queue declare jobs %DLQ%jobs" + inShop)
	c.feed("produce orders"+inShop, "mine\n")

	c.prints("topic list"+inShop, "orders", "outside")
	c.prints("topic list ord.* --regex"+inShop, "orders", "@")
	c.prints("topic describe jobs %DLQ%jobs"+inShop, "topic jobs", "shop.")
	c.must("consume orders --group billing --from start --count 1"+inShop, "mine")
	c.prints("group list"+inShop, "billing", "@")
	c.prints("group describe billing"+inShop, "orders", "@")
	c.prints("user list"+inShop, "shop-app", "root")
	c.prints("consume orders"+root, "", "mine")

	// Outside the team, the same objects have their stored names.
	c.must("topic describe @shop@orders"+root, "topic @shop@orders")
	c.must("consume @shop@orders"+root, "mine")
	c.must("group describe @shop@billing"+root, "@shop@orders")
	c.must("partition reassign @shop@orders:0 --to 1 --dry-run" + root)
	c.must("partition list orders"+inShop, "@shop@orders")
	c.must("queue list --streams"+inShop, "orders")

	for _, line := range []string{
		"topic create orders", "topic list", "topic delete orders", "group list", "consume orders", "user list",
		"user create x --generate", "acl explain shop-app read orders",
	} {
		c.fails(line+" --vhost none"+root, base.ExitNotFound, "there is no virtual host none")
	}
}

func TestOperatorNamesMembersByTheirLogins(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	c.must("acl allow shop-app read --topic orders --vhost shop"+root, "@shop@shop-app allow read topic @shop@orders")
	c.must("acl allow shop-app read --group billing --queue jobs"+root, "group @shop@billing", "jobs (vhost shop)")
	c.prints("acl allow ann read --topic orders --vhost shop"+root, "ann allow read topic @shop@orders", "vhost")
	c.must("acl allow ann read --group g --queue jobs --vhost shop"+root, "ann allow read group g")
	c.must("acl explain shop-app read orders"+root, "shop-app may read")
	c.must("acl explain shop-app write orders --vhost shop"+root, "may not write")
	c.must("acl list --vhost shop"+root, "@shop@kafka-cluster", "@shop@billing")
	c.fails("acl allow shop-app all --vhost pay"+root, base.ExitUsage, "belongs to the virtual host shop")
	c.fails("acl allow ann admin"+root, base.ExitUsage, "needs --vhost")

	c.must("acl allow shop-app all --vhost shop"+root, "@shop@shop-app allow all vhost shop")
	c.must("acl remove shop-app read --topic orders"+root, "@shop@orders")
	c.must("acl remove shop-lead admin --vhost shop"+root, "@shop@kafka-cluster")
	c.fails("user list"+c.as("shop-lead", "right"), base.ExitRefused, "")

	c.must("user password shop-app --password-file "+writeFile(t, "next")+root, "@shop@shop-app")
	c.must("topic list" + c.as("shop-app", "next"))
	c.must("user delete shop-app"+root, "@shop@shop-app")
}

func TestQuotaOfAMemberIsStoredUnderItsQualifiedName(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	c.must("quota set producer_byte_rate=20KB --user shop-app"+root, "@shop@shop-app")
	c.must("quota list --vhost shop"+root, "shop-app", "producer_byte_rate")
}

func TestOperatorCannotChangeATopicUnderItsSharedName(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	inShop := " --vhost shop" + root
	c.must("topic create clicks" + root)
	c.must("topic create own" + inShop)
	c.must("topic share clicks --with-vhost shop --as theirs" + root)

	for _, command := range []string{"delete theirs --dry-run", "delete theirs --yes", "alter theirs -p 2"} {
		c.answers("", "topic "+command+inShop, 1, "unshare")
	}
	c.prints("topic export"+inShop, "own", "name: theirs")
	c.must("topic describe clicks" + root)
}

func TestMemberNeedsNoVHostFlag(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	c.must("vhost create pay" + root)
	c.must("topic create outside" + root)
	lead := c.as("shop-lead", "right")

	c.must("topic create orders -p 1" + lead)
	c.must("queue declare jobs" + lead)
	c.feed("publish --queue jobs"+lead, "work\n")
	c.must("get jobs"+lead, "work")
	c.must("policy set short --pattern ^jobs max-length=9 --yes" + lead)
	c.must("queue list"+lead, "jobs")
	c.prints("topic list"+lead, "orders", "outside")
	c.prints("vhost list"+lead, "shop", "pay")
	c.prints("vhost describe"+lead, "users 2 shop-app, shop-lead", "@")
	c.prints("connection list"+lead, "", "root")

	c.must("user create shop-web --vhost shop --generate" + lead)
	c.must("acl allow shop-app read --topic orders --dry-run" + lead)
	c.must("acl allow shop-app read --topic orders --queue jobs"+lead, "jobs (vhost shop)")
	c.must("acl allow shop-web admin" + lead)
	c.prints("acl list"+lead, "shop-app allow read topic orders", "@")
	c.must("acl explain shop-app read orders"+c.as("shop-app", "right"), "may read")

	for _, line := range []string{"topic list", "queue list", "user create x --generate"} {
		c.fails(line+" --vhost pay"+lead, base.ExitRefused, "belongs to vhost 'shop'")
	}
	c.fails("acl allow shop-app all --vhost *"+lead, base.ExitUsage, "belongs to the virtual host shop")
}

func TestUserChangesItsOwnPasswordWithoutAPermission(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	to := func(password string) string { return " --password-file " + writeFile(t, password) }
	c.must("user password"+to("second")+c.as("shop-app", "right"), "shop-app")
	c.fails("topic list"+c.as("shop-app", "right"), base.ExitRefused, "")

	// A password that is being phased out cannot replace its successor.
	c.must("user password shop-app --keep-old 1h" + to("third") + root)
	c.fails("user password"+to("fourth")+c.as("shop-app", "second"), base.ExitRefused, "current password")
	c.must("topic list" + c.as("shop-app", "third"))
}

func TestSuspendedTeamIsLockedOutAndLosesNothing(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	lead := c.as("shop-lead", "right")
	c.must("topic create orders -p 1" + lead)
	c.must("queue declare jobs" + lead)
	c.feed("produce orders"+lead, "kept\n")
	idle := c.client(kgo.SASL(plain.Auth{User: "shop-app", Pass: "right"}.AsMechanism()), kgo.DisableClientMetrics())
	testkit.Must(t, idle.Ping(t.Context()))
	c.must("connection list --vhost shop"+root, "@shop@shop-app")

	c.fails("vhost suspend shop"+lead, base.ExitRefused, "refused")
	c.must("vhost suspend shop"+root, "shop: suspended")
	testkit.Until(t, "the team is disconnected", func() bool {
		return !strings.Contains(c.must("connection list"+root), "@shop@")
	})
	c.fails("topic list"+lead, base.ExitRefused, "vhost 'shop' is suspended")
	c.fails("get jobs"+lead, base.ExitRefused, "vhost 'shop' is suspended")
	c.must("acl explain shop-lead read orders"+root, "may not read topic orders: vhost 'shop' is suspended")
	c.must("vhost describe shop"+root, "suspended", "topics 1 orders")

	c.must("vhost resume shop"+root, "resumed")
	c.must("consume orders"+lead, "kept")
}

func TestTeamIsDeletedOnlyWithConsent(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	lead := c.as("shop-lead", "right")
	c.must("topic create orders -p 1" + lead)
	c.must("group reset-offsets billing --topic orders --to-start --execute" + lead)
	c.must("topic create orders -p 1" + root)
	c.must("group reset-offsets billing --topic orders --to-start --execute" + root)

	c.must("schema register orders-value " + writeFile(t, `{"type": "string"}`) + " --type avro" + lead)

	code, stdout, stderr := c.run("vhost delete shop --everything --dry-run" + root)
	for _, says := range []string{
		"would be deleted (2 topics, 2 users, 1 group", "topics: _schemas, orders", "groups: billing",
		"users: shop-app, shop-lead", "ACLs: allow @shop@shop-lead", "subjects: orders-value",
	} {
		if code != 0 || !strings.Contains(stdout+stderr, says) {
			t.Errorf("the dry run exits with %d and prints\n%s%s\nwant %q", code, stdout, stderr, says)
		}
	}
	c.fails("vhost delete shop --yes"+root, base.ExitFailed, "2 topics, 2 users and 1 group")

	// A group with a member stops the deletion before it has removed anything.
	member := c.client(kgo.SASL(plain.Auth{User: "shop-lead", Pass: "right"}.AsMechanism()),
		kgo.ConsumerGroup("live"), kgo.ConsumeTopics("orders"))
	c.awaits("group list"+lead, "Stable")
	c.fails("vhost delete shop --everything --yes"+root, base.ExitFailed, "group 'live'")
	c.must("group list"+lead, "billing")
	member.Close()

	c.must("vhost delete shop --everything --yes"+root, "deleted")
	for list, kept := range map[string]string{"topic": "orders", "group": "billing", "user": "root", "acl": ""} {
		c.prints(list+" list"+root, kept, "shop")
	}
}

func TestTeamKeepsItsTopicsWhileDeletionIsDisabled(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, map[string]string{"delete.topic.enable": "false"})
	c.must("topic create orders --vhost shop" + root)
	c.fails("vhost delete shop --everything --yes"+root, base.ExitFailed, "delete.topic.enable")
}

func TestOperatorSetsALimitOnMetadata(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	create := "user create third" + c.password + c.as("shop-lead", "right")
	c.must("quota set users=2 metadata-bytes=1MiB --vhost shop" + root)
	c.must("quota list --vhost shop"+root, "users 2", "metadata-bytes 1.0 MiB")
	c.must("usage --vhost shop"+root, "users")
	c.fails(create, base.ExitFailed, "max-users")

	c.must("quota remove users --vhost shop --yes" + root)
	c.must(create)
}
