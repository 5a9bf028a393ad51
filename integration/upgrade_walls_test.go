//go:build integration

package integration

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// beforeWalls is the last baseline in which one rule covers topics, queues and exchanges.
const beforeWalls = "496b4d79"

// Virtual hosts, imported permissions and ACLs of an older version keep every intended access, both before and after
// the feature level is raised. Raising it ends the unintended access, and lists the rules that gave it.
func TestUpgradeKeepsIntendedAccess(t *testing.T) {
	t.Parallel()
	w := startTeams(t, harness.BuildForTest(t, cmp.Or(os.Getenv("BALSA_BEFORE_WALLS"), beforeWalls)))
	w.fillTopic("ledger")
	w.fillTopic("shared")
	for _, vhost := range []string{"/", "shop", "shop.staging"} {
		if vhost != "/" {
			w.must("", "vhost", "create", vhost)
		}
		w.fillQueue(vhost, "orders")
		w.fillQueue(vhost, "%DLQ%orders")
	}
	for _, user := range []string{"legacy", "narrow", "owner", "web", "kafka", "reader"} {
		w.createUser(user)
	}
	w.permit("legacy", "/", ".*", ".*", ".*")
	w.permit("narrow", "shop", "^$", "^orders$", "^orders$")
	for _, rule := range []string{
		"allow legacy read --topic shared", "allow owner all --vhost shop", "allow kafka read --topic ledger",
		"allow web write --exchange orders --vhost shop", "allow reader read --topic *",
		"deny reader read --queue orders --vhost shop",
	} {
		w.must("", strings.Fields("acl "+rule)...)
	}

	// Each claim is a user, an action, a virtual host and a name. For Kafka, they are those in the label.
	check := func(when string, want bool, claims ...string) {
		t.Helper()
		for _, claim := range claims {
			f := strings.Fields(claim)
			got := false
			switch user, action, vhost, name := f[0], f[1], f[2], f[3]; action {
			case "gets":
				body, _ := w.get(user, vhost, name)
				got = body == label(vhost, name)
			case "publishes":
				got = w.channel(user, vhost, publishes(name, "", label(vhost, name))) == nil
			case "sends":
				got = w.channel(user, vhost, publishes("", name, label(vhost, name))) == nil
			case "fetches":
				for _, found := range w.labelsByTopic(user) {
					got = got || found == label(vhost, name)
				}
			}
			if got != want {
				t.Errorf("%s, %q is %v, want %v", when, claim, got, want)
			}
		}
	}
	unintended := []string{"legacy fetches Kafka ledger", "owner gets shop.staging orders"}
	checkAll := func(when string, migrated bool) {
		t.Helper()
		check(when, true, "legacy gets / orders", "legacy gets / %DLQ%orders", "legacy publishes / orders",
			"legacy fetches Kafka shared", "narrow gets shop orders", "narrow sends shop orders",
			"narrow publishes shop orders", "owner gets shop orders", "owner fetches shop %DLQ%orders",
			"web publishes shop orders", "kafka fetches Kafka ledger", "reader gets shop.staging orders")
		check(when, false, "legacy gets shop orders", "narrow gets shop %DLQ%orders", "narrow gets / orders",
			"web gets shop orders", "kafka gets / orders", "reader gets shop orders", "reader gets shop %DLQ%orders")
		check(when, !migrated, unintended...)
	}
	restart := func() {
		testkit.Must(t, w.node.Stop())
		w.node.Binary = w.binary
		testkit.Must(t, w.node.Start())
		testkit.Must(t, w.node.WaitReady(deadline(t, time.Minute)))
	}
	checkAll("with the old version", false)

	// A mirror of the older cluster migrates what it copies.
	standby := startTeams(t, "")
	standby.must("", "mirror", "create", "old", "--yes", "--from", w.node.KafkaAddr)
	until(t, "the mirror has copied the ACLs", func(context.Context) error {
		for question, want := range map[string]string{
			"owner read queue:orders --vhost shop":         "may read",
			"narrow read queue:orders --vhost shop":        "may read",
			"legacy read queue:orders":                     "may read",
			"legacy read ledger":                           "may not read",
			"owner read queue:orders --vhost shop.staging": "may not read",
		} {
			if got := standby.must("", strings.Fields("acl explain "+question)...); !strings.Contains(got, want) {
				return fmt.Errorf("balsa acl explain %s: got %q, want %q", question, got, want)
			}
		}
		return nil
	})
	testkit.Must(t, standby.node.Kill())

	var err error
	w.binary, err = harness.Build()
	testkit.Must(t, err)
	restart()
	checkAll("with the new version", false)

	said := w.must("", "feature", "upgrade", "--yes")
	for _, line := range []string{
		`ALLOW READ on TOPIC * for User:legacy from * no longer covers the topic "ledger"`,
		`ALLOW ALL on TOPIC shop.... for User:owner from * no longer covers the `,
	} {
		if !strings.Contains(said, line) {
			t.Errorf("balsa feature upgrade printed:\n%s\nwant the text %s", said, line)
		}
	}
	if !w.node.Printed("The upgrade has narrowed an ACL") {
		t.Error("the broker's log names no narrowed ACL")
	}
	checkAll("after the level was raised", true)
	restart()
	checkAll("after a further restart", true)
}
