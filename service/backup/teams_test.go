package backup

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// settle gives a virtual host one thing of each kind. Its member has the name of the virtual host with "-app".
func (c *testCluster) settle(vhost string) {
	c.t.Helper()
	stored := func(name string) string { return meta.Qualify(vhost, name) }
	member := stored(vhost + "-app")
	c.change(meta.SetVHost{Name: vhost, Exists: true})
	c.createTopic(stored("orders"), 1)
	c.createTopic(stored("_schemas"), 1, "balsa.schema.registry", "true", "cleanup.policy", "compact")
	setting, declaration := (&meta.Queue{VHost: vhost, Name: "jobs", Durable: true}).Config()
	c.createTopic(vhost+".jobs", 1,
		setting, declaration, "message.timestamp.type", "LogAppendTime", "cleanup.policy", "delete")
	c.produce(stored("orders"), 0, vhost, "second")
	c.produceKeyed(stored("_schemas"), 0, []byte("key"), []byte("schema of "+vhost))
	c.produce(vhost+".jobs", 0, "job")
	c.commitOffset(stored("billing"), stored("orders"), 1)

	events := meta.QueueName{VHost: vhost, Name: "events"}
	c.change(
		newUser(member, "salt"),
		meta.SetACLs{Add: []meta.ACL{readRule("orders", vhost+"-app", true).Qualified(vhost)}},
		meta.SetClientQuotas{Entity: quotaOf(member), Set: map[string]*float64{"producer_byte_rate": new(1e6)}},
		meta.SetGroupConfigs{Group: stored("billing"), Set: map[string]*string{sessionSetting: new("50000")}},
		meta.SetExchange{Name: events, Exchange: meta.Exchange{Type: "fanout", Durable: true}},
		meta.Bind{Source: events, Binding: meta.Binding{Topic: c.image().Queue(vhost, "jobs").ID}},
		meta.SetPolicy{Name: events, Policy: meta.QueuePolicy{
			Pattern: "jobs", ApplyTo: "queues", Definition: `{"max-length":100}`,
		}},
		meta.SetParameters{Changes: []meta.Parameter{
			meta.Permission{VHost: vhost, User: member, Read: ".*"}.Parameter(),
		}},
	)
}

const sessionSetting = "consumer.session.timeout.ms"

func quotaOf(user string) meta.QuotaEntity {
	return meta.QuotaEntity{User: meta.QuotaName{Kind: meta.Named, Name: user}}
}

// wantSettled checks that a virtual host has everything that settle has created.
func (c *testCluster) wantSettled(vhost string) {
	c.t.Helper()
	stored := func(name string) string { return meta.Qualify(vhost, name) }
	member := stored(vhost + "-app")
	c.wantValues(stored("orders"), 0, vhost, "second")
	c.wantValues(stored("_schemas"), 0, "schema of "+vhost)
	c.wantOffset(stored("billing"), stored("orders"), 1)

	img, events := c.image(), meta.QueueName{VHost: vhost, Name: "events"}
	jobs := img.Queue(vhost, "jobs")
	c.wantValues(jobs.Name, 0, "job")
	_, permitted := img.Permission(vhost, member)
	for what, exists := range map[string]bool{
		"member":         img.StoredUser(vhost+"-app") == member,
		"ACL":            slices.Contains(img.AllACLs(), readRule("orders", vhost+"-app", true).Qualified(vhost)),
		"permission":     permitted,
		"quota":          img.ClientQuotas != nil && img.ClientQuotas.Values.Get(quotaOf(member)) != nil,
		"group settings": img.GroupConfig(stored("billing"))[sessionSetting] == "50000",
		"policy":         img.Policies.Get(events) != nil,
		"registry":       img.Topic(stored("_schemas")).HoldsRegistry(),
		"binding": slices.ContainsFunc(img.AllBindings(), func(b meta.Bind) bool {
			return b.Source == events && b.Binding.Topic == jobs.ID
		}),
	} {
		if !exists {
			c.t.Errorf("the virtual host %s lacks its %s", vhost, what)
		}
	}
}

func (c *testCluster) share(topic, taker, as string) {
	c.t.Helper()
	s := meta.Share{Topic: c.image().Topic(topic), Taker: taker, Name: as}
	c.change(meta.SetParameters{Changes: slices.Concat(s.Offer(), s.Take())})
}

func TestRestoredClusterHasItsTeams(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		c.settle("shop")
		c.settle("pay")
		c.share("@shop@orders", "pay", "sales")
		c.backUp()

		taken := startCluster(t, c.store, 1)
		taken.change(newUser("shop-app", "other"))
		taken.wantRefusal(api.RestoreRequest{}, "Logins are unique")

		r := startCluster(t, c.store, 1)
		r.restore(api.RestoreRequest{})
		r.wantSettled("shop")
		r.wantSettled("pay")
		if got := r.image().SharedTopic("pay", "sales"); got == nil || got.Name != "@shop@orders" {
			t.Errorf("the restored share names %v, want @shop@orders", got)
		}
	})
}

func TestSchemasOfATeamEndAfterAllOtherLogs(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		c.change(meta.SetVHost{Name: "shop", Exists: true})
		c.createTopic("@shop@_schemas", 1)
		restored := c.restoredFrom(c.backUpWith(stepLastSchemas, func() { c.produce("@shop@_schemas", 0, "schema") }))
		restored.wantValues("@shop@_schemas", 0, "schema")
	})
}

func TestTieredTopicOfATeamIsRestored(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		c.change(meta.SetVHost{Name: "a/b c", Exists: true})
		topic := meta.Qualify("a/b c", "history")
		c.createTopic(topic, 1, "remote.storage.enable", "true", "segment.bytes", "1048576")
		var values []string
		for i := range 10 {
			values = append(values, large(i))
		}
		c.produce(topic, 0, values...)
		p := c.replica(topic, 0)
		testkit.Until(t, "the closed segments are uploaded, and have checkpoints", func() bool {
			last, _ := p.Tier().Last()
			return last == 8 && len(p.Checkpoints()) >= 4
		})
		if backup := c.backUp(); len(c.table(backup)[topic+"-0"].Tiered) == 0 {
			t.Fatal("the backup lists no tiered objects")
		}

		c.change(meta.SetVHost{Name: "a/b c"})
		c.restore(api.RestoreRequest{VHost: "a/b c"})
		c.wantValues(topic, 0, values...)
	})
}

func TestRuleT20DeletedTeamComesBackAlone(t *testing.T) {
	testbed.Simulate(t, testRuleT20DeletedTeamComesBackAlone)
}

func testRuleT20DeletedTeamComesBackAlone(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 2)
	c.settle("shop")
	c.settle("pay")
	c.share("@shop@orders", "pay", "sales")
	c.share("@pay@orders", "shop", "payments")
	c.commitOffset("@pay@reader", "@shop@orders", 2)
	c.change(newUser("operator", "salt"), newUser("leaver", "salt"))
	c.change(meta.SetACLs{Add: []meta.ACL{
		readRule("@shop@orders", "operator", true), readRule("@shop@orders", "leaver", true),
	}})
	c.backUp()

	// Everything else changes after the backup, and must stay so.
	c.change(meta.SetVHost{Name: "shop"}, newUser("leaver", "another person"))
	c.change(meta.SetACLs{Remove: []meta.ACL{readRule("orders", "pay-app", true).Qualified("pay")}})
	c.deleteTopic("pay.jobs")
	c.createTopic("shop.jobs", 1)
	c.commitOffset("@pay@billing", "@pay@orders", 2)
	c.backUp()

	before := c.image()
	plan, err := c.first().Restore(t.Context(), api.RestoreRequest{VHost: "shop", DryRun: true})
	testkit.Must(t, err)
	for _, text := range []string{
		"topics: _schemas", "users: shop-app", "User:leaver", "restores these shares: @shop@orders with pay",
		"@shop@payments (its owner must offer @pay@orders again)",
	} {
		wantNote(t, plan, text)
	}
	if plan.VHost != "shop" || plan.Progress.Partitions != 3 || c.image().Version != before.Version {
		t.Errorf("the dry run returns %+v, want three partitions of shop and no change", plan)
	}

	// Only the team waits for the import, and its consumers for their offsets.
	store.Set(remotetest.Fault{Delay: time.Second})
	_, err = c.first().Restore(t.Context(), api.RestoreRequest{VHost: "shop"})
	testkit.Must(t, err)
	c.createTopic("@pay@new", 1)
	early := meta.CreateTopic{ID: meta.TopicID{7}, Name: "@shop@orders", Partitions: [][]int32{{1}}}
	if err := c.first().node.Metadata.Change(t.Context(), early)[0]; err == nil {
		t.Error("a client has taken the name of a topic that is about to be restored")
	}
	if _, err := c.first().CancelRestore(t.Context()); err == nil {
		t.Error("the restore of a virtual host was cancelled")
	}
	testkit.Until(t, "the topics exist", func() bool { return c.image().Topic("@shop@orders") != nil })
	testkit.Must(t, c.first().node.Lease.Everywhere(t.Context()))
	c.wantOffset("@shop@billing", "@shop@orders", 1)
	c.awaitRestore()
	c.wantSettled("shop")

	c.wantOffset("@pay@billing", "@pay@orders", 2)
	c.wantOffset("@pay@reader", "@shop@orders", -1)
	img := c.image()
	var principals []string
	for _, a := range img.AllACLs() {
		principals = append(principals, a.Principal)
	}
	if got := fmt.Sprint(slices.Sorted(slices.Values(principals))); got != "[User:@shop@shop-app User:operator]" {
		t.Errorf("the ACLs name %s, want only the member and the operator", got)
	}
	if img.Queue("pay", "jobs") != nil || len(img.Shares()) != 1 || img.Restore.ClusterRestored ||
		img.Topic("shop.jobs").ID != before.Topic("shop.jobs").ID {
		t.Error("the restore has changed something outside the virtual host")
	}
	if got := img.SharedTopic("pay", "sales"); got != img.Topic("@shop@orders") {
		t.Errorf("the share of the restored topic names %v, want @shop@orders", got)
	}
	if held := c.resume(api.ResumeRequest{VHost: "pay"}).Topics; len(held) > 0 {
		t.Errorf("resuming another virtual host affects %v", held)
	}
	if held := c.resume(api.ResumeRequest{VHost: "shop"}).Topics; !slices.Contains(held, "@shop@orders") {
		t.Errorf("resuming the virtual host affects only %v", held)
	}
}

func TestRuleT20TeamInUseGetsOnlyWhatItLacks(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		c.settle("shop")
		denied := readRule("orders", "guest", false).Qualified("shop")
		c.change(meta.SetACLs{Add: []meta.ACL{denied}})
		c.backUp()
		c.wantRefusal(api.RestoreRequest{VHost: "shop"}, "overwrites nothing")
		c.wantRefusal(api.RestoreRequest{VHost: "absent"}, "no suitable backup")
		c.wantRefusal(api.RestoreRequest{VHost: "/"}, "whole cluster")

		c.produce("shop.jobs", 0, "newer")
		c.deleteTopic("@shop@orders")
		c.change(meta.SetACLs{Remove: c.image().AllACLs()})
		wantNote(t, c.restore(api.RestoreRequest{VHost: "shop"}), "stay as they are")
		c.wantValues("@shop@orders", 0, "shop", "second")
		c.wantOffset("@shop@billing", "@shop@orders", 1)
		c.wantValues("shop.jobs", 0, "job", "newer")
		if got := c.image().AllACLs(); !slices.Equal(got, []meta.ACL{denied}) {
			t.Errorf("the restore leaves the ACLs %v, want only the deny rule", got)
		}

		// A copy of one topic stays in the team.
		c.restore(api.RestoreRequest{VHost: "shop", Topic: "orders", As: "copy"})
		c.wantValues("@shop@copy", 0, "shop", "second")
	})
}

func TestDeletingATeamEndsItsRestore(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		store := &remotetest.Memory{}
		c := startCluster(t, store, 1)
		c.settle("shop")
		damaged := c.table(c.backUp())["shop.jobs-0"].Pieces[0]
		store.Flip(damaged.Object, damaged.Offset)
		c.change(meta.SetVHost{Name: "shop"})
		_, err := c.first().Restore(t.Context(), api.RestoreRequest{VHost: "shop"})
		testkit.Must(t, err)
		c.awaitProblem(damaged.Object)

		c.change(meta.SetVHost{Name: "shop"})
		testkit.Until(t, "the restore ends", func() bool { return c.status().Restore.State == api.JobCancelled })
	})
}

func TestBackupOfOneTeamReplacesNoBackupOfTheCluster(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		c.settle("pay")
		whole := c.backUp()
		c.settle("shop")
		team := c.await(c.first().CreateOfVHost(t.Context(), "shop")).Backup
		if team == nil || !team.Complete() || team.VHost != "shop" || team.Topics != 2 || team.Queues != 1 {
			t.Fatalf("the backup is %+v, want the two topics and the queue of shop", team)
		}
		if _, err := c.first().CreateOfVHost(t.Context(), "absent"); err == nil {
			t.Error("a virtual host that does not exist is backed up")
		}

		// The status, the sweep and the restore of a cluster all keep to the other backup.
		c.first().loadNewest(t.Context(), &schedule{})
		if s := c.status(); s.Last.ID != whole.ID || s.LastComplete.ID != whole.ID {
			t.Errorf("the status shows the backup %s, want %s", s.Last.ID, whole.ID)
		}
		objects, err := c.first().env.catalog.listManifests(t.Context(), whole.Cluster)
		testkit.Must(t, err)
		for expired, want := range map[bool]int{true: 1, false: 2} {
			isExpired := func(remote.Object) bool { return expired }
			kept, _, err := c.first().claims.chooseKept(t.Context(), objects, isExpired, false)
			if err != nil || len(kept) != want || kept[want-1].ID != whole.ID {
				t.Errorf("the sweep keeps %d backups (%v), want %d with that of the cluster", len(kept), err, want)
			}
		}
		r := startCluster(t, c.store, 1)
		r.wantRefusal(api.RestoreRequest{Backup: team.ID}, "--vhost shop")
		if used := r.restore(api.RestoreRequest{}).Backup; used != whole.ID {
			t.Errorf("the cluster is restored from %s, want %s", used, whole.ID)
		}

		// The team moves to that other cluster.
		r.restore(api.RestoreRequest{VHost: "shop", Cluster: team.Cluster})
		r.wantSettled("shop")
		r.wantSettled("pay")
	})
}

func TestBackupOfOneTeamHasNothingOfOthers(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		for _, vhost := range []string{"shop", "hidden", "web"} {
			c.settle(vhost)
		}
		c.share("@shop@orders", "web", "sales")
		c.share("@web@orders", "shop", "clicks")
		c.commitOffset("auditor", "@shop@orders", 2)
		c.commitOffset("hidden", "@hidden@orders", 2)
		c.change(newUser("hidden", "salt"), newUser("guest", "hidden"), newUser("leaver", "hidden"))
		guest := readRule("@shop@orders", "guest", true)
		c.change(meta.SetACLs{Add: []meta.ACL{guest, readRule("@shop@orders", "leaver", true)}})
		c.backUp() // its logs can be reused
		team := c.await(c.first().CreateOfVHost(t.Context(), "shop")).Backup

		// Read everything to which its manifest leads.
		env := c.first().env
		b, err := env.catalog.openContents(t.Context(), &meta.Restore{Cluster: team.Cluster, Backup: team.ID})
		testkit.Must(t, err)
		all := meta.EncodeImage(b.image)
		for _, e := range b.table {
			for x := range e.extents() {
				content, err := x.read(t.Context(), env.store)
				testkit.Must(t, err)
				all = append(all, content...)
			}
		}
		if at := bytes.Index(all, []byte("hidden")); at >= 0 {
			t.Errorf("the backup of shop contains %q", all[max(at-20, 0):min(at+20, len(all))])
		}

		// The team comes back with a limit below its use, and takes the topic that is offered again.
		c.change(meta.SetVHost{Name: "shop"})
		c.change(meta.SetUsers{Changes: []meta.UserChange{{Name: "leaver", Mechanism: meta.ScramSHA256}}})
		c.change(meta.SetVHost{Name: "shop", Exists: true})
		limit := meta.ParameterKey{Component: meta.VHostLimit, VHost: "shop", Name: meta.MaxPartitionsLimit}
		offer := meta.Share{Topic: c.image().Topic("@web@orders"), Taker: "shop"}.Offer()
		c.change(meta.SetParameters{Changes: append(offer, meta.Parameter{ParameterKey: limit, Value: "1"})})
		wantNote(t, c.restore(api.RestoreRequest{VHost: "shop", Backup: team.ID}), "no permissions: User:leaver.")
		c.wantSettled("shop")
		c.wantOffset("auditor", "@shop@orders", 2)
		img := c.image()
		if !img.ACLs.Has(guest) || img.SharedTopic("web", "sales") == nil || img.SharedTopic("shop", "clicks") == nil {
			t.Errorf("the ACLs are %v and the shares %v, want the guest and both shares", img.AllACLs(), img.Shares())
		}

		// A backup of the cluster that follows one of a team has all offsets again.
		c.await(c.first().CreateOfVHost(t.Context(), "shop"))
		c.restoredFrom(&api.BackupJob{State: api.JobDone, Backup: c.backUp()}).wantOffset("hidden", "@hidden@orders", 2)
	})
}

func TestRestoredTeamTakesNoLoginOfAnother(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startCluster(t, &remotetest.Memory{}, 1)
		c.settle("shop")
		lead := meta.ACL{
			Type: kmsg.ACLResourceTypeCluster, Name: meta.ACLClusterName,
			Principal: "User:shop-app", Host: "*", Operation: kmsg.ACLOperationAlter, Allow: true,
		}
		c.change(meta.SetACLs{Add: []meta.ACL{lead.Qualified("shop")}})
		c.backUp()
		c.change(meta.SetVHost{Name: "shop"}, newUser("shop-app", "of somebody else"))

		wantNote(t, c.restore(api.RestoreRequest{VHost: "shop"}), "shop-app is taken")
		if got := c.image().StoredUser("shop-app"); got != "shop-app" {
			t.Errorf("the login belongs to %s, want its present owner", got)
		}
		c.wantValues("@shop@orders", 0, "shop", "second")
	})
}
