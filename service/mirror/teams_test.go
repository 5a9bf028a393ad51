package mirror_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func (b *broker) change(commands ...meta.Command) {
	b.t.Helper()
	for _, c := range commands {
		testkit.Must(b.t, b.node.Metadata.Change(b.t.Context(), c)[0])
	}
}

func (b *broker) createVHosts(names ...string) {
	b.t.Helper()
	for _, vhost := range names {
		b.change(meta.SetVHost{Name: vhost, Exists: true})
	}
}

// hasRules checks the stored ACLs, each written as "RESOURCE PRINCIPAL".
func (b *broker) hasRules(want ...string) {
	b.t.Helper()
	testkit.UntilOK(b.t, "the ACLs", func() error {
		var got []string
		for _, a := range b.node.Image().AllACLs() {
			got = append(got, a.Name+" "+a.Principal)
		}
		return equal(fmt.Sprint(slices.Sorted(slices.Values(got))), fmt.Sprint(slices.Sorted(slices.Values(want))))
	})
}

// hasTopics checks the stored names of all topics that are not internal.
func (b *broker) hasTopics(want ...string) {
	b.t.Helper()
	var got []string
	for t := range b.node.Image().Topics() {
		if !t.Internal {
			got = append(got, t.Name)
		}
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("the cluster has the topics %q, want %q", got, want)
	}
}

// verifies checks that a verification finds this many equal records, and no difference.
func (b *broker) verifies(mirror, topics string, records int64) {
	b.t.Helper()
	v, err := b.api.StartVerification(b.t.Context(), mirror, topics)
	for err == nil && !v.Done {
		v, err = b.api.PollVerification(b.t.Context(), v)
	}
	testkit.Must(b.t, err)
	if v.Records != records || v.DifferenceCount != 0 || v.ErrorCount != 0 {
		b.t.Errorf("the verification of %s ends as %+v, want %d equal records", mirror, *v, records)
	}
}

func (b *broker) awaitShare(taker, as, topic string) {
	b.t.Helper()
	testkit.UntilOK(b.t, "the share", func() error {
		return equal(b.node.Image().SharedTopic(taker, as), b.node.Image().Topic(topic))
	})
}

func TestRuleM21ClustersWithTheSameNamesMergeIntoTeams(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.createVHosts("a", "team b")
	b.createTopic("orders", 1, nil)
	b.produce("orders", "own")
	b.commit("billing", "orders", 0)
	b.manage(http.MethodPut, object{"password": "secret", "tags": ""}, "users", "app")

	for i, vhost := range []string{"a", "team b"} {
		mirror, stored := fmt.Sprint("m", i), func(name string) string { return meta.Qualify(vhost, name) }
		src := startFake(t, nil, kfake.ClusterID(mirror))
		src.createTopic("orders", 2, map[string]*string{"retention.ms": new(fmt.Sprint(i+1, "00000000"))})
		src.createTopic("_schemas", 1, nil)
		src.createTopic("scratch", 1, nil)
		src.produce("orders", vhost, "second", "third")
		src.produce("_schemas", "schema of "+vhost)
		src.commit("billing", "orders", int64(i+1))
		src.allow("app")
		wide := kadm.NewACLs().Allow("User:*").AllowHosts("*").Topics("*").Clusters().Operations(kadm.OpDescribe)
		_, err := src.admin.CreateACLs(t.Context(), wide.ResourcePatternType(kadm.ACLPatternLiteral))
		testkit.Must(t, err)

		// The check compares the names inside the team.
		settings := map[string]string{
			config.MirrorBootstrap: src.address, config.MirrorRefresh: "100", config.MirrorVHost: vhost,
			config.MirrorTopicsExclude: "scratch,__.*", config.MirrorUserPrefix: []string{"", "b-"}[i],
		}
		report, err := b.api.CheckMirror(t.Context(), api.MirrorCheckRequest{Name: mirror, Settings: settings})
		testkit.Must(t, err)
		problem := slices.ContainsFunc(report.Findings, func(f api.CheckFinding) bool { return f.Problem })
		warnsOfLogin := strings.Contains(fmt.Sprint(report.Findings), "--user-prefix")
		if problem || len(report.Topics) != 2 || report.Offsets != 4 || report.Groups != 1 || warnsOfLogin != (i == 0) {
			t.Errorf("the check for %s reports %+v, want 2 topics, 4 offsets, a group and no problem", vhost, *report)
		}

		_, err = b.api.CreateMirror(t.Context(), api.NewMirror{Name: mirror, Settings: settings})
		testkit.Must(t, err)
		b.awaitCommitted(stored("billing"), stored("orders"), int64(i+1))
		b.reads(stored("orders"), "0:"+vhost, "1:second", "2:third")
		b.reads(stored("_schemas"), "0:schema of "+vhost)
		testkit.Must(t, equal(b.setting(stored("orders"), "retention.ms"), fmt.Sprint(i+1, "00000000")))
		b.verifies(mirror, "orders", 3)
	}

	b.hasTopics("@a@_schemas", "@a@orders", "@team+b@_schemas", "@team+b@orders", "orders")
	b.hasRules("@a@orders User:@a@app", "@a@ User:@a@*", "@a@kafka-cluster User:@a@*",
		"@team+b@orders User:@team+b@b-app", "@team+b@ User:@team+b@*", "@team+b@kafka-cluster User:@team+b@*")
	testkit.Must(t, equal(b.committed("billing", "orders"), 0))

	// One team moves, and the other stays a copy.
	_, err := b.api.ChangeMirror(t.Context(), "m0", api.MirrorPromote, all)
	testkit.Must(t, err)
	testkit.Until(t, "the promotion", func() bool { return !b.node.Image().Topic("@a@orders").Mirrored() })
	b.produce("@a@orders", "new")
	b.reads("@a@orders", "0:a", "1:second", "2:third", "3:new")
	failsWith(t, b.tryProduce("@team+b@orders", "early"), "POLICY_VIOLATION")
}

func TestRuleM21MirrorCreatesNothingOutsideItsTeam(t *testing.T) {
	t.Parallel()
	const topic = kmsg.ACLResourceTypeTopic
	src, b := startBroker(t), startBroker(t)
	src.createVHosts("other")
	src.createTopic("orders", 1, nil)
	src.createTopic("@other@secrets", 1, nil)
	src.declareJobs()
	src.manage(http.MethodPut, object{"durable": true}, "queues", "other", "mails")
	src.hire("app")
	src.commit("@other@billing", "orders", 0)
	everywhere := meta.WholeVHost(meta.EveryVHost).Resource().Name
	src.change(meta.SetACLs{Add: []meta.ACL{
		rule("spy", true, topic, everywhere), rule("spy", false, topic, everywhere),
		rule("@other@spy", true, topic, "@other@secrets"),
	}})

	failsWith(t, b.tryCreate(src.address, config.MirrorVHost, "team"), "balsa vhost create")
	failsWith(t, b.tryCreate(src.address, config.MirrorUserPrefix, "b-"), "--into-vhost")
	b.createVHosts("team", "other")
	b.create(src.address, 1, config.MirrorVHost, "team")
	status := b.awaitRound()
	b.hasTopics("@team@orders")
	b.hasRules("@team@orders User:@team@app")
	testkit.Must(t, equal(b.committed("@other@billing", "@team@orders"), -1))
	if b.node.Image().Users != nil {
		t.Error("the mirror has copied users into the cluster")
	}
	for _, lacking := range []string{"secrets", "jobs", "mails"} {
		if !leavesOut(status, api.NoticeTopic, lacking) {
			t.Errorf("the status does not list %s among %v", lacking, status.LeftOut)
		}
	}
	if !leavesOut(status, api.NoticeWideACL, "DENY") {
		t.Errorf("the status does not list the lost deny rule among %v", status.LeftOut)
	}

	for _, value := range []*string{new("other"), nil} {
		change := api.MirrorChange{Settings: map[string]*string{config.MirrorVHost: value}}
		b.refuses(api.MirrorAlter, change, "cannot be changed")
	}

	// A later virtual host of the same name must not find the source's rules.
	b.do(api.MirrorPause, all)
	b.change(meta.SetVHost{Name: "team"})
	b.do(api.MirrorResume, all)
	b.await("the error", func(m *api.Mirror) bool { return strings.Contains(m.Error, "no virtual host") })
	b.hasRules()
}

func TestTeamFindsItsWayBack(t *testing.T) {
	t.Parallel()
	old, merged := startBroker(t), startBroker(t)
	old.createTopic("orders", 1, nil)
	old.produce("orders", "a")
	old.commit("billing", "orders", 1)
	old.allow("app", "leaver")
	merged.createVHosts("team")
	merged.createTopic("orders", 1, nil)
	merged.produce("orders", "of another team")
	merged.allow("stranger")
	merged.create(old.address, 1, config.MirrorVHost, "team", config.MirrorUserPrefix, "b-")
	merged.awaitCommitted("@team@billing", "@team@orders", 1)

	// The former source copies only the team, under its own names.
	merged.reverse()
	failsWith(t, old.tryProduce("orders", "late"), "POLICY_VIOLATION")
	old.awaitRound()
	merged.produce("@team@orders", "b")
	merged.createTopic("@team@refunds", 1, nil)
	merged.commit("@team@@shop@spy", "@team@orders", 1)
	merged.commit("@team@billing", "@team@orders", 2)
	leaver := slices.DeleteFunc(merged.node.Image().AllACLs(), func(a meta.ACL) bool {
		return a.Principal != "User:@team@b-leaver"
	})
	merged.change(meta.SetACLs{Remove: leaver})
	old.awaitCopied(2)
	old.awaitCommitted("billing", "orders", 2)
	old.reads("orders", "0:a", "1:b")
	old.hasTopics("orders", "refunds")
	old.hasRules("orders User:app")
	testkit.Must(t, equal(old.committed("@shop@spy", "orders"), -1))
	old.verifies(name, "", 2)

	// Switching back leaves the other topic of that name open.
	old.reverse()
	old.produce("orders", "c")
	merged.reads("@team@orders", "0:a", "1:b", "2:c")
	merged.produce("orders", "still open")
}

func TestStandbyCarriesTeamsWhole(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createVHosts("shop", "audit")
	first.createTopic("@shop@orders", 1, nil)
	first.createTopic("@shop@_schemas", 1, map[string]*string{
		config.SchemaRegistry: new("true"), "cleanup.policy": new("compact"),
	})
	first.produce("@shop@orders", "a")
	first.commit("@shop@billing", "@shop@orders", 1)
	for i := range 8 { // one of them would precede its virtual host, if the order were left to chance
		first.manage(http.MethodPut, object{"password": "secret", "tags": ""}, "users", fmt.Sprint("@shop@app", i))
	}
	quota := meta.QuotaEntity{User: meta.QuotaName{Kind: meta.Named, Name: "@shop@app0"}}
	share := meta.Share{Topic: first.node.Image().Topic("@shop@orders"), Taker: "audit", Name: "sales"}
	first.change(
		meta.SetACLs{Add: []meta.ACL{rule("app0", true, kmsg.ACLResourceTypeTopic, "*").Qualified("shop")}},
		meta.SetClientQuotas{Entity: quota, Set: map[string]*float64{"producer_byte_rate": new(1e6)}},
		meta.SetParameters{Changes: slices.Concat(share.Offer(), share.Take())},
	)

	second.create(first.address, 2)
	second.awaitCommitted("@shop@billing", "@shop@orders", 1)
	second.awaitShare("audit", "sales", "@shop@orders")
	second.hasRules("@shop@ User:@shop@app0")
	img := second.node.Image()
	if img.Users.ByName.Len() != 8 || img.StoredUser("app0") != "@shop@app0" ||
		img.ClientQuotas.Values.Get(quota) == nil || !img.Topic("@shop@_schemas").HoldsRegistry() {
		t.Errorf("the standby lacks members, their quota or their registry, and lists %v", second.status().LeftOut)
	}

	// The share follows a new copy of its topic.
	second.do(api.MirrorReset, api.MirrorChange{Topics: "@shop@orders"})
	second.awaitCopied(2)
	second.awaitShare("audit", "sales", "@shop@orders")
	if status := second.awaitRound(); len(status.LeftOut) > 0 {
		t.Errorf("the standby lacks %v, want nothing", status.LeftOut)
	}

	// What ends after a failover does not return with the way back.
	first.failOverTo(second)
	second.produce("@shop@orders", "b")
	second.reverse()
	first.reads("@shop@orders", "0:a", "1:b")
	first.awaitRound()
	first.awaitShare("audit", "sales", "@shop@orders")
	share.Topic = second.node.Image().Topic("@shop@orders")
	second.change(meta.SetParameters{Changes: share.End()})
	testkit.Until(t, "the end of the share", func() bool { return len(first.node.Image().Shares()) == 0 })
}

func TestStandbySharesNoTopicOfItsOwn(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	for _, b := range []*broker{first, second} {
		b.createVHosts("audit")
		b.createTopic("orders", 1, nil)
	}
	share := meta.Share{Topic: first.node.Image().Topic("orders"), Taker: "audit", Name: "sales"}
	first.change(meta.SetParameters{Changes: slices.Concat(share.Offer(), share.Take())})
	second.create(first.address, 0)
	second.awaitRound()
	if shares := second.node.Image().Shares(); len(shares) > 0 {
		t.Errorf("the standby has the shares %v of a topic that is no copy", shares)
	}
}

func TestRuleM16TeamThatTheUserCannotSeeIsMissing(t *testing.T) {
	t.Parallel()
	const topic = kmsg.ACLResourceTypeTopic
	first, second := startBroker(t, "authorizer.class.name", authorizer), startBroker(t)
	first.change(meta.SetACLs{Add: []meta.ACL{
		rule("ANONYMOUS", true, topic, "*"), rule("ANONYMOUS", true, kmsg.ACLResourceTypeGroup, "*"),
		rule("ANONYMOUS", true, kmsg.ACLResourceTypeCluster, meta.ACLClusterName),
	}})
	first.createVHosts("shop")
	first.createTopic("orders", 1, nil)
	first.change(meta.CreateTopic{
		ID: meta.TopicID{1}, Name: "@shop@orders", Partitions: [][]int32{{first.node.Self()}},
	})
	jobs := &meta.Queue{VHost: "shop", Name: "jobs", Durable: true}
	configs := jobs.TopicConfigs()
	setting, declaration := jobs.Config()
	configs[setting] = declaration
	first.change(meta.CreateTopic{
		ID: meta.TopicID{2}, Name: "shop.jobs", Partitions: [][]int32{{first.node.Self()}}, Configs: configs,
	})

	second.create(first.address, 1, config.MirrorAccepted, "security,revoked:.*")
	second.awaitGap("topic:shop.jobs", api.SeverityMissing)
	if status := second.awaitGap("topic:@shop@orders", api.SeverityMissing); !status.CompleteUpTo.IsZero() {
		t.Errorf("the mirror reports a complete copy up to %v", status.CompleteUpTo)
	}
	second.refuses(api.MirrorPromote, all, "@shop@orders")

	everywhere := meta.WholeVHost(meta.EveryVHost).Resource().Name
	first.change(meta.SetACLs{Add: []meta.ACL{rule("ANONYMOUS", true, topic, everywhere)}})
	second.awaitCopied(3)
	second.awaitGap("topic:@shop@orders", "")
	second.await("a complete copy", func(m *api.Mirror) bool { return !m.CompleteUpTo.IsZero() })
}

func TestStandbyOfOneTeamGetsItsRules(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createVHosts("shop", "pay")
	first.createTopic("@shop@orders", 1, nil)
	first.createTopic("@pay@orders", 1, nil)
	lead := rule("lead", true, kmsg.ACLResourceTypeCluster, meta.ACLClusterName)
	whole := rule("app", true, kmsg.ACLResourceTypeTopic, meta.WholeVHost("shop").Resource().Name)
	first.change(meta.SetACLs{Add: []meta.ACL{lead.Qualified("shop"), lead.Qualified("pay"), whole.Qualified("shop")}})

	second.create(first.address, 1, config.MirrorTopicsInclude, `@shop@.*,shop\..*`)
	second.awaitRound()
	second.hasRules("@shop@kafka-cluster User:@shop@lead", "balsa:vhost:shop:* User:@shop@app")
}

func TestMergedTeamsKeepTheirSchemaIDs(t *testing.T) {
	t.Parallel()
	merged := startBroker(t)
	own := merged.register("own")
	for _, vhost := range []string{"a", "b"} {
		src := startBroker(t)
		id := src.register("orders_of_" + vhost)
		testkit.Must(t, equal(id, own))

		merged.createVHosts(vhost)
		settings := map[string]string{config.MirrorBootstrap: src.address, config.MirrorVHost: vhost}
		_, err := merged.api.CreateMirror(t.Context(), api.NewMirror{Name: vhost, Settings: settings})
		testkit.Must(t, err)
		registry, err := sr.NewClient(sr.URLs(merged.api.Root + api.RegistryPathOf(vhost)))
		testkit.Must(t, err)
		testkit.UntilOK(t, "the schema of "+vhost, func() error {
			s, err := registry.SchemaByID(t.Context(), id)
			return errors.Join(err, equal(strings.Contains(s.Schema, "orders_of_"+vhost), true))
		})
	}
	merged.awaitSchema(own, "own")
}

func TestCheckNamesWhatATeamWouldNotReceive(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.createVHosts("other")
	src.createTopic("orders", 2, nil)
	src.createTopic("@other@secrets", 1, nil)
	src.declareJobs()
	b.createVHosts("team")
	b.change(meta.SetParameters{Changes: []meta.Parameter{
		{Component: meta.VHostLimit, VHost: "team", Name: meta.MaxPartitionsLimit, Value: "1"},
	}})

	for _, c := range []struct {
		setting, value string
		problems       []string
	}{
		{config.MirrorVHost, "team", []string{"secrets: it belongs to a team", "jobs: a mirror", "max-partitions"}},
		{"mirror.definitions.enable", "false", []string{"would not be copied: @other@secrets"}},
		{"mirror.definitions.enable", "true", nil},
	} {
		settings := map[string]string{config.MirrorBootstrap: src.address, c.setting: c.value}
		check, err := b.api.CheckMirror(t.Context(), api.MirrorCheckRequest{Settings: settings})
		testkit.Must(t, err)

		var found []string
		for _, f := range check.Findings {
			if f.Problem {
				found = append(found, f.Says)
			}
		}
		isMissing := func(text string) bool { return !strings.Contains(strings.Join(found, "\n"), text) }
		if len(found) != len(c.problems) || slices.ContainsFunc(c.problems, isMissing) {
			t.Errorf("with %s=%s, the check has found the problems %q, want %q", c.setting, c.value, found, c.problems)
		}
	}
}
