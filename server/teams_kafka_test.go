package server_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// company is a broker that denies by default. Anonymous clients are super users, and the others log in at the address
// logins. Each team has the administrator TEAM-lead, who may do everything in it.
type company struct {
	managed
	logins string
}

func startCompany(t *testing.T, teams ...string) company { return startCompanyWith(t, nil, teams...) }

// startCompanyWith lets the caller edit the broker's settings.
func startCompanyWith(t *testing.T, edit func(settings map[string]string), teams ...string) company {
	logins := loopback.Fixed(t)
	settings := map[string]string{
		"balsa.http.listen": loopback.Any(t), "balsa.http.security": "plaintext",
		"listeners":             "PLAINTEXT://" + loopback.Fixed(t) + ",SASL_PLAINTEXT://" + logins,
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":           "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
		"connection.failed.authentication.delay.ms": "0", "group.initial.rebalance.delay.ms": "0",
	}
	if edit != nil {
		edit(settings)
	}

	c := company{managed{servertest.Start(t, settings), t}, logins}
	for _, team := range teams {
		c.manage(http.MethodPut, "vhosts/"+team, nil)
		inside := kadm.NewClient(c.operator(kgo.ClientID("@" + team + "@test")))
		c.addUser(inside, team+"-lead")
		c.addRules(inside, everything().Allow("User:"+team+"-lead").Clusters())
	}
	return c
}

func everything() *kadm.ACLBuilder {
	return kadm.NewACLs().Topics("*").Groups("*").TransactionalIDs("*").Operations(kadm.OpAll)
}

func (c company) client(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	client, err := kgo.NewClient(options...)
	testkit.Must(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

func (c company) operator(options ...kgo.Opt) *kgo.Client {
	return c.client(append(options, kgo.SeedBrokers(c.Address))...)
}

func (c company) as(user string, options ...kgo.Opt) *kgo.Client {
	login := scram.Auth{User: user, Pass: "secret"}.AsSha256Mechanism()
	return c.client(append(options, kgo.SeedBrokers(c.logins), kgo.SASL(login))...)
}

func (c company) amqpAs(user string) *amqp.Channel {
	c.t.Helper()
	conn, err := amqp.Dial("amqp://" + user + ":secret@" + c.logins)
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	testkit.Must(c.t, err)
	return ch
}

func (c company) context() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), testkit.Timeout)
	c.t.Cleanup(cancel)
	return ctx
}

func (c company) tryUser(by *kadm.Client, name string) error {
	user := kadm.UpsertSCRAM{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}
	results, err := by.AlterUserSCRAMs(c.context(), nil, []kadm.UpsertSCRAM{user})
	return errors.Join(err, results.Error())
}

func (c company) addUser(by *kadm.Client, name string) {
	c.t.Helper()
	testkit.Must(c.t, c.tryUser(by, name))
}

func (c company) addRules(by *kadm.Client, rules *kadm.ACLBuilder) {
	c.t.Helper()
	results, err := by.CreateACLs(c.context(), rules)
	testkit.Must(c.t, err)
	for _, r := range results {
		if r.Err != nil {
			c.t.Fatalf("the rule %+v was refused", r)
		}
	}
}

// fill creates a topic with one record.
func (c company) fill(by *kgo.Client, topic, value string) {
	c.t.Helper()
	_, err := kadm.NewClient(by).CreateTopic(c.context(), 1, -1, nil, topic)
	testkit.Must(c.t, err)
	testkit.Must(c.t, by.ProduceSync(c.context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
}

// read returns the next n records as sorted pairs of topic and value.
func (c company) read(by *kgo.Client, n int) string {
	c.t.Helper()
	var got []string
	for ctx := c.context(); len(got) < n; {
		fetches := by.PollFetches(ctx)
		testkit.Must(c.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			got = append(got, r.Topic+"="+string(r.Value))
		}
	}
	slices.Sort(got)
	return strings.Join(got, " ")
}

// view lists the topics, groups, transactional IDs and users that a client sees.
func (c company) view(by *kgo.Client) string {
	c.t.Helper()
	adm, ctx := kadm.NewClient(by), c.context()
	topics, err1 := adm.ListTopicsWithInternal(kadm.WithAuthorizedOps(ctx))
	groups, err2 := adm.ListGroups(ctx)
	transactions, err3 := adm.ListTransactions(ctx, nil, nil)
	users, err4 := adm.DescribeUserSCRAMs(ctx)
	testkit.Must(c.t, errors.Join(err1, err2, err3, err4))

	var names []string
	for _, u := range users.Sorted() {
		names = append(names, u.User)
	}
	return fmt.Sprint(topics.Names(), groups.Groups(), transactions.TransactionalIDs(), names)
}

func (c company) expect(what, got, want string) {
	c.t.Helper()
	if got != want {
		c.t.Errorf("%s: got %s, want %s", what, got, want)
	}
}

func TestKafkaClientsOfTeamsUseTheSameNames(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "a", "b", "c")
	c.fill(c.operator(), "orders", "default")

	// Team b has an old client, which names its topics in every request.
	versions := map[string]kgo.Opt{"a": kgo.MaxVersions(kversion.Stable()), "b": kgo.MaxVersions(kversion.V2_8_0())}
	for team, version := range versions {
		lead := team + "-lead"
		c.fill(c.as(lead, version), "orders", team+"1")
		producer := c.as(lead, version, kgo.TransactionalID("writer"))
		testkit.Must(t, producer.BeginTransaction())
		record := &kgo.Record{Topic: "orders", Value: []byte(team + "2")}
		testkit.Must(t, producer.ProduceSync(c.context(), record).FirstErr())
		testkit.Must(t, producer.EndTransaction(c.context(), kgo.TryCommit))
	}

	for team, version := range versions {
		lead := team + "-lead"
		consumer := c.as(lead, version, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		c.expect("the records of "+team, c.read(consumer, 2), fmt.Sprintf("orders=%s1 orders=%[1]s2", team))
		testkit.Must(t, consumer.CommitUncommittedOffsets(c.context()))

		// The coordinator knows what the members read, although their subscriptions are not translated.
		adm := kadm.NewClient(c.as(lead))
		offsets, err := adm.FetchOffsets(c.context(), "billing")
		if o, found := offsets.Lookup("orders", 0); err != nil || !found || o.At < 2 || len(offsets) != 1 {
			t.Errorf("the offsets of %s are %v (%v), want those of its two records", team, offsets, err)
		}
		deleted, err := adm.DeleteOffsets(c.context(), "billing", kadm.TopicsSet{"orders": {0: {}}})
		if refused, _ := deleted.Lookup("orders", 0); !errors.Is(refused, kerr.GroupSubscribedToTopic) {
			t.Errorf("deleting the offsets of a subscribed topic gave %v (%v), want a refusal", deleted, err)
		}
		c.expect("the view of "+team, c.view(c.as(lead)), "[orders] [billing] [writer] ["+lead+"]")
	}

	c.expect("the view of the third team", c.view(c.as("c-lead")), "[] [] [] [c-lead]")
	c.expect("the operator's view", c.view(c.operator()),
		"[@a@orders @b@orders __consumer_offsets __transaction_state orders] [@a@billing @b@billing] "+
			"[@a@writer @b@writer] [@a@a-lead @b@b-lead @c@c-lead]")
	c.expect("the operator's records", c.read(c.operator(kgo.ConsumeTopics("orders", "@a@orders")), 3),
		"@a@orders=a1 @a@orders=a2 orders=default")
}

func TestAPatternOfATeamMatchesItsOwnNames(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "a", "b")
	c.fill(c.operator(), "orders", "default")
	c.fill(c.as("b-lead"), "orders", "b")
	c.fill(c.as("a-lead"), "orders", "a")

	consumer := c.as("a-lead", kgo.ServerSideBalancer(), kgo.ConsumerGroup("g"), kgo.ConsumeRegex(),
		kgo.ConsumeTopics("^o.*"))
	c.expect("the records that match", c.read(consumer, 1), "orders=a")

	groups, err := kadm.NewClient(c.as("a-lead")).DescribeConsumerGroups(c.context(), "g")
	testkit.Must(t, errors.Join(err, groups.Error()))
	c.expect("the assignment", fmt.Sprint(groups.AssignedPartitions().Topics()), "[orders]")
}

func TestATeamHasOneSetOfNamesInKafkaAndAMQP(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "a")
	c.addRules(kadm.NewClient(c.as("a-lead")),
		kadm.NewACLs().Allow("User:a-lead").Topics("balsa:vhost:a:*").Operations(kadm.OpAll))
	c.fill(c.as("a-lead"), "events", "from kafka")

	// The URL names no virtual host.
	ch := c.amqpAs("a-lead")
	_, err := ch.QueueDeclare("jobs", true, false, false, false, nil)
	testkit.Must(t, err)
	testkit.Must(t, ch.Publish("", "jobs", false, false, amqp.Publishing{Body: []byte("job"), UserId: "a-lead"}))
	c.expect("the queue as a topic", c.read(c.as("a-lead", kgo.ConsumeTopics("jobs")), 1), "jobs=job")
	c.expect("the queue for the operator", c.read(c.operator(kgo.ConsumeTopics("a.jobs")), 1), "a.jobs=job")

	testkit.Must(t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume("events", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	testkit.Must(t, err)
	c.expect("the topic as a stream", string((<-deliveries).Body), "from kafka")

	// The response names the queue, although its topic no longer exists.
	_, err = kadm.NewClient(c.as("a-lead")).DeleteTopic(c.context(), "jobs")
	testkit.Must(t, err)

	if conn, err := amqp.Dial("amqp://a-lead:secret@" + c.logins + "/b"); err == nil {
		_ = conn.Close()
		t.Error("a member has entered another virtual host")
	}
}

func TestATiedListenerAdmitsOnlyItsTeam(t *testing.T) {
	t.Parallel()
	open := loopback.Fixed(t)
	c := startCompanyWith(t, func(settings map[string]string) {
		settings["listeners"] += ",SHOP://" + open
		settings["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SHOP:PLAINTEXT"
		settings["listener.name.shop.balsa.vhost"] = "shop"
		settings["listener.name.sasl_plaintext.balsa.vhost"] = "shop"
	}, "shop", "other")
	c.fill(c.operator(), "default", "default")
	c.fill(c.as("shop-lead"), "orders", "shop")
	c.addUser(kadm.NewClient(c.operator()), "outsider")

	// Anonymous clients are super users elsewhere. Here they need the team's rules, and cannot enter another team.
	topicsOfAnonymous := func() string {
		anonymous := c.client(kgo.SeedBrokers(open), kgo.ClientID("@other@test"))
		topics, err := kadm.NewClient(anonymous).ListTopics(c.context())
		testkit.Must(t, err)
		return fmt.Sprint(topics.Names())
	}
	c.expect("the topics without a rule", topicsOfAnonymous(), "[]")
	c.addRules(kadm.NewClient(c.as("shop-lead")), everything().Allow("User:ANONYMOUS"))
	c.expect("the topics with a rule", topicsOfAnonymous(), "[orders]")

	for _, user := range []string{"other-lead", "outsider"} {
		if err := c.as(user).Ping(c.context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("the Kafka login of %s gave %v, want a refusal", user, err)
		}
		if conn, err := amqp.Dial("amqp://" + user + ":secret@" + c.logins + "/other"); err == nil {
			_ = conn.Close()
			t.Errorf("%s has logged in over AMQP", user)
		}
	}
}

func TestATeamsAdministratorManagesItsUsersAndRules(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "a", "b")
	lead := kadm.NewClient(c.as("a-lead"))
	c.fill(c.as("a-lead"), "orders", "a")
	c.fill(c.as("a-lead"), "payroll", "secret")

	c.addUser(lead, "reader")
	rule := kadm.NewACLs().Allow("User:*").AllowHosts("*").Topics("ord").Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternPrefixed)
	c.addRules(lead, rule)
	c.expect("what the rule allows", c.read(c.as("reader", kgo.ConsumeTopics("orders")), 1), "orders=a")
	topics, err := kadm.NewClient(c.as("reader")).ListTopics(c.context())
	testkit.Must(t, err)
	c.expect("the reader's topics", fmt.Sprint(topics.Names()), "[orders]")

	// The wildcard is that of the team.
	c.addUser(kadm.NewClient(c.operator()), "outsider")
	topics, err = kadm.NewClient(c.as("outsider", kgo.ClientID("@a@test"))).ListTopics(c.context())
	testkit.Must(t, err)
	c.expect("an outsider's topics", fmt.Sprint(topics.Names()), "[]")

	for who, by := range map[string]string{"outsider": "a-lead", "b-lead": "a-lead", "another": "reader"} {
		if c.tryUser(kadm.NewClient(c.as(by)), who) == nil {
			t.Errorf("%s has set the password of %s", by, who)
		}
	}

	// Tools find and delete a rule as they have written it.
	other, err := kadm.NewClient(c.as("b-lead")).DeleteACLs(c.context(), rule)
	testkit.Must(t, err)
	own, err := lead.DeleteACLs(c.context(), rule)
	testkit.Must(t, err)
	if len(other[0].Deleted) != 0 || len(own[0].Deleted) != 1 {
		t.Fatalf("another team has deleted %v and the owner %v, want only the owner's rule", other, own)
	}
	c.expect("the deleted rule", own[0].Deleted[0].Principal+" "+own[0].Deleted[0].Name, "User:* ord")
}
