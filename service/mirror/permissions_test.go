package mirror_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

var dryRun = api.MirrorChange{DryRun: true}

// deleteUser deletes a user with its allow rules, as `balsa user delete` does.
func (b *broker) deleteUser(user string) {
	b.t.Helper()
	var change meta.SetUsers
	for mechanism := range b.node.Image().Users.ByName.Get(user) {
		change.Changes = append(change.Changes, meta.UserChange{Name: user, Mechanism: mechanism})
	}
	testkit.Must(b.t, b.node.Metadata.Change(b.t.Context(), change)[0])
}

// setSecret sets a user's secret for RocketMQ clients. An empty secret removes it.
func (b *broker) setSecret(user, secret string) {
	b.t.Helper()
	change := meta.SetParameters{Changes: []meta.Parameter{meta.SigningParameter(user, []byte(secret))}}
	testkit.Must(b.t, b.node.Metadata.Change(b.t.Context(), change)[0])
}

// startPairWithUser is startPair after each cluster has created the user on its own, with the same password.
func startPairWithUser(t *testing.T, user string) (primary, standby *broker) {
	t.Helper()
	primary, standby = startBroker(t), startBroker(t)
	primary.createTopic("orders", 1, nil)
	primary.hire(user)
	standby.hire(user)
	standby.create(primary.address, 1)
	return primary, standby
}

func TestRuleM15UserMadeInBothClustersBlocksASwitch(t *testing.T) {
	t.Parallel()
	first, second := startPairWithUser(t, "twin")

	// The salts differ, so nobody can tell whether the primary has changed the password.
	second.awaitGap("revoked:User:twin", api.SeverityBlocking)
	second.refuses(api.MirrorReverse, all, "revoked User:twin")
	second.alterMirror(config.MirrorAccepted, "revoked:User:twin")
	second.do(api.MirrorReverse, dryRun)
	second.alterMirror(config.MirrorAccepted, "")

	first.deleteUser("twin")
	second.refuses(api.MirrorReverse, all, "revoked User:twin")
	second.refuses(api.MirrorPromote, all, "revoked User:twin")

	// The advice of the entry works.
	first.hire("twin")
	second.deleteUser("twin")
	second.awaitGap("revoked:User:twin", "")
	second.reverse()
	second.employs("twin")
}

func TestRuleM15FailoverDoesNotReturnAUserMadeInBothClusters(t *testing.T) {
	t.Parallel()
	first, second := startPairWithUser(t, "twin")
	second.do(api.MirrorFailover, all)
	first.deleteUser("twin")
	second.hire("newcomer")
	second.refuses(api.MirrorReverse, all,
		`differ in "ALLOW READ on TOPIC orders for User:twin from *", User:twin.`)
	second.revoke("twin")
	first.revoke("twin")
	second.reverse()
	first.awaitRound()
	first.employs("newcomer")
}

func TestRuleM15WhatOnlyTheStandbyPermitsBlocksASwitch(t *testing.T) {
	t.Parallel()
	_, second := startPair(t)
	second.hire("leaver")
	second.refuses(api.MirrorReverse, all, "revoked User:leaver")
	rules := second.node.Image().AllACLs()
	second.deleteUser("leaver")
	testkit.Must(t, second.node.Admin.ChangeACLs(t.Context(), nil, rules))
	second.refuses(api.MirrorReverse, all, "for User:leaver")
}

func TestRuleM15ClusterWithOwnTopicsIsComparedToo(t *testing.T) {
	t.Parallel()
	first, second := startPairWithUser(t, "twin")
	second.createTopic("own", 1, nil)
	second.hire("local")
	first.deleteUser("twin")
	second.refuses(api.MirrorPromote, all, "revoked User:twin")
	second.deleteUser("twin")
	second.refuses(api.MirrorReverse, all, "revoked User:local")
	second.alterMirror(config.MirrorAccepted, "revoked:.*User:local.*")
	second.do(api.MirrorReverse, dryRun)
}

func TestRuleM15SecretsAreCompared(t *testing.T) {
	t.Parallel()
	const id = "revoked:secret of User:shop"
	first, second := startPair(t)
	first.hire("shop")
	first.setSecret("shop", "the first secret")
	second.awaitGap("secret:shop", api.SeverityNote)
	second.setSecret("shop", "the first secret")
	second.awaitGap("secret:shop", "")
	second.do(api.MirrorReverse, dryRun)

	for _, next := range []string{"a rotated secret", ""} {
		first.setSecret("shop", next)
		second.awaitGap(id, api.SeverityBlocking)
		second.refuses(api.MirrorReverse, all, "secret of User:shop")
		second.setSecret("shop", next)
		second.awaitGap(id, "")
	}

	// A failover can miss the removal. A secret that was set afterwards is the new primary's decision.
	second.setSecret("shop", "a leaked secret")
	second.do(api.MirrorFailover, all)
	second.refuses(api.MirrorReverse, all, "secret of User:shop")
	second.setSecret("shop", "a new secret")
	second.reverse()
}

func TestCheckNamesWhatWouldBlockASwitch(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.hire("twin")
	second.hire("twin")
	report, err := second.api.CheckMirror(t.Context(), api.MirrorCheckRequest{
		Settings: map[string]string{config.MirrorBootstrap: first.address},
	})
	testkit.Must(t, err)
	if said := fmt.Sprint(report.Findings); !strings.Contains(said, "User:twin") {
		t.Errorf("the check has found %s, want a warning about User:twin", said)
	}
}

func TestFormerHomeNamesOrCopiesWhatItLacks(t *testing.T) {
	t.Parallel()
	east, west := startBroker(t), startBroker(t)
	east.createTopic("orders", 1, nil)
	west.createTopic("returns", 1, nil)
	east.hire("a")
	west.create(east.address, 1, config.MirrorTopicsInclude, "orders")
	east.create(west.address, 1, config.MirrorTopicsInclude, "returns", config.MirrorACLInclude, ".*")
	east.awaitRound()
	west.do(api.MirrorDelete, withTopics)
	east.revoke("a")
	if m := east.awaitRound(); !leavesOut(m, "acl", "User:a") || !leavesOut(m, "definition", `"a"`) {
		t.Errorf("the user's home lists %+v, want the user and the ACL that only its source has", m.LeftOut)
	}

	// A cluster without topics of its own is a standby, and the home of nothing.
	east.deleteTopic("orders")
	east.awaitRound()
	east.awaitRound()
	east.employs("a")
}

func TestRuleM15StandbyThatEnforcesLessBlocksASwitch(t *testing.T) {
	t.Parallel()
	secured := []string{"authorizer.class.name", authorizer, "super.users", "User:ANONYMOUS"}
	first := startBroker(t, secured...)
	first.createTopic("orders", 1, nil)
	for want, settings := range map[string][]string{
		"":                               secured,
		"authorizer.class.name":          nil,
		"balsa.authorizer.dry.run":       append(secured, "balsa.authorizer.dry.run", "true"),
		"allow.everyone.if.no.acl.found": append(secured, "allow.everyone.if.no.acl.found", "true"),
		"super user User:eve":            append(secured, "super.users", "User:ANONYMOUS;User:eve"),
	} {
		second := startBroker(t, settings...)
		second.create(first.address, 1, config.MirrorAccepted, api.NoticeSecurity)
		if want == "" {
			second.do(api.MirrorReverse, dryRun)
		} else {
			second.refuses(api.MirrorReverse, all, want)
		}
		second.stop()
	}
}

func TestRuleM15UsersThatCannotBeComparedBlockASwitch(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t, "authorizer.class.name", authorizer, "super.users", ""), startBroker(t)
	everything := rule("ANONYMOUS", true, kmsg.ACLResourceTypeCluster, "kafka-cluster")
	granted := []meta.ACL{everything, rule("ANONYMOUS", true, kmsg.ACLResourceTypeTopic, "*")}
	testkit.Must(t, first.node.Admin.ChangeACLs(t.Context(), nil, granted))
	first.createTopic("orders", 1, nil)
	second.create(first.address, 1, config.MirrorAccepted, api.NoticeSecurity)

	onlyDescribe := everything
	onlyDescribe.Operation = kmsg.ACLOperationDescribe
	second.manage(http.MethodPut, object{"password": "a password", "tags": ""}, "users", "leaver")
	second.alterMirror(config.MirrorACLInclude, "")
	testkit.Must(t, first.node.Admin.ChangeACLs(t.Context(), granted[:1], []meta.ACL{onlyDescribe}))
	second.awaitGap("definition", api.SeverityNote)
	second.refuses(api.MirrorPromote, all, "cannot be compared")
}

func TestRuleM15WhatBothClustersHaveCreatedIsNotCopiedBack(t *testing.T) {
	t.Parallel()
	east, west := startBroker(t), startBroker(t)
	east.createTopic("orders", 1, nil)
	west.createTopic("returns", 1, nil)
	east.hire("stayer", "twin")
	west.hire("twin")
	west.create(east.address, 1, config.MirrorTopicsInclude, "orders")
	east.create(west.address, 1, config.MirrorTopicsInclude, "returns", config.MirrorACLInclude, ".*")
	east.awaitRound()

	east.revoke("twin")
	east.awaitRound()
	east.employs("stayer")
	west.awaitGap("revoked:User:twin", api.SeverityBlocking)
}

func TestRevokedCertificateIsCopied(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	_, err := first.api.Revoke(t.Context(), "5e0b", "")
	testkit.Must(t, err)
	testkit.Until(t, "the standby refuses it", func() bool { return second.node.Image().IsRevoked("5e0b") })

	_, err = first.api.Unrevoke(t.Context(), "5e0b")
	testkit.Must(t, err)
	testkit.Until(t, "the standby accepts it again", func() bool { return !second.node.Image().IsRevoked("5e0b") })
}
