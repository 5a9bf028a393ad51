//go:build benchmarks

package interfaces

import (
	"context"
	"fmt"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
)

// A kind of object has up to three features: creating, listing and deleting n objects. The first way of each prepares
// and checks the other two.
type kind struct {
	name                        string
	large                       int
	before, afterwards          step // create and delete what the objects need
	creating, listing, deleting []way
}

func (k kind) create(ctx context.Context, j *job) error {
	return j.within(ctx, k.before, k.creating[0].step(), shows(k.listing[0], namesAll))
}

func (k kind) remove(ctx context.Context, j *job) error {
	return j.within(ctx, k.deleting[0].step(), k.afterwards)
}

func (k kind) features() []feature {
	const small = 4
	return []feature{{
		name: "create-" + k.name, small: small, large: k.large, ways: k.creating,
		prepare: []step{k.before}, check: shows(k.listing[0], namesAll), cleanUp: []step{k.remove},
	}, k.reading("list-"+k.name, 4*k.large, namesAll, k.listing...), {
		name: "delete-" + k.name, small: small, large: k.large, ways: k.deleting,
		prepare: []step{k.create}, check: shows(k.listing[0], namesNone), cleanUp: []step{k.afterwards},
	}}
}

// reading returns a feature whose ways share the objects.
func (k kind) reading(name string, large int, check step, ways ...way) feature {
	return feature{
		name: name, small: 10, large: large, readOnly: true, ways: ways,
		prepare: []step{k.create}, check: check, cleanUp: []step{k.remove},
	}
}

// definitions returns the ways that import a list of RabbitMQ's definitions with one entry for each item.
func definitions(list, entry string) []way {
	ways := []way{request("POST /api/definitions", ""), balsa("definitions import - --yes")}
	for i, w := range ways {
		ways[i] = w.with(`{"`+list+`":[`, entry, ",", "]}")
	}
	return ways
}

var objectFeatures = slices.Concat(
	topics.features(), queues.features(), exchanges.features(), bindings.features(), policies.features(),
	groups.features(), users.features(), acls.features(), quotas.features(), roles.features(), schemas.features(),
	teams.features(),
)

var topics = kind{
	name: "topics", large: 50,
	creating: []way{
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			return admin.CreateTopics(ctx, 1, 3, nil, j.items()...)
		}),
		balsa("topic create $ITEMS -p 1"),
		balsa("topic apply -").withLines("topics:\n", "- {name: $ITEM, partitions: 1}"),
		action("create-topic", `{"topic":"$ITEM","partitions":"1"}`),
	},
	listing: []way{
		kafkaAdmin(func(ctx context.Context, _ *job, admin *kadm.Client) (any, error) { return admin.ListTopics(ctx) }),
		balsa("topic list"), balsa("topic describe $ITEMS"), balsa("topic export"), balsa("partition list"),
		view("topics?q=$NAME"), get("/metrics/kafka"), kcat("-L"), kafkaTool("TopicCommand", "--list"),
	},
	deleting: []way{
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			return admin.DeleteTopics(ctx, j.items()...)
		}),
		balsa("topic delete $ITEMS"), action("delete-topic", `{"topic":"$ITEM"}`),
	},
}

var queues = kind{
	name: "queues", large: 50,
	creating: append(definitions("queues", `{"vhost":"/","name":"$ITEM","durable":true}`),
		amqpEach(func(_ *job, ch *amqp.Channel, name string) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, nil)
			return err
		}),
		balsa("queue declare $ITEMS"), request("PUT /api/queues/%2F/$ITEM", `{"durable":true}`),
		action("declare-queue", `{"queue":"$ITEM"}`),
	),
	listing: []way{
		get("/api/queues?columns=name"), get("/api/queues"), get("/api/definitions"), balsa("queue list"),
		balsa("definitions export"), view("queues?q=$NAME"),
	},
	deleting: []way{
		balsa("queue delete $ITEMS"),
		amqpEach(func(_ *job, ch *amqp.Channel, name string) error {
			_, err := ch.QueueDelete(name, false, false, false)
			return err
		}),
		request("DELETE /api/queues/%2F/$ITEM", ""), action("delete-queue", `{"queue":"$ITEM"}`),
	},
}

var exchanges = kind{
	name: "exchanges", large: 50,
	creating: append(definitions("exchanges", `{"vhost":"/","name":"$ITEM","type":"topic","durable":true}`),
		amqpEach(func(_ *job, ch *amqp.Channel, name string) error {
			return ch.ExchangeDeclare(name, "topic", true, false, false, false, nil)
		}),
		balsa("exchange declare $ITEMS --type topic"),
		request("PUT /api/exchanges/%2F/$ITEM", `{"type":"topic","durable":true}`),
		action("declare-exchange", `{"exchange":"$ITEM","type":"topic"}`),
	),
	listing: []way{get("/api/exchanges"), balsa("exchange list"), view("exchanges?q=$NAME")},
	deleting: []way{
		balsa("exchange delete $ITEMS"),
		amqpEach(func(_ *job, ch *amqp.Channel, name string) error { return ch.ExchangeDelete(name, false, false) }),
		request("DELETE /api/exchanges/%2F/$ITEM", ""), action("delete-exchange", `{"exchange":"$ITEM"}`),
	},
}

var bindings = kind{
	name: "bindings", large: 50,
	before: sequence(declareQueue, exchangeOfJob), afterwards: sequence(deleteQueue, deleteExchangeOfJob),
	creating: append(
		definitions("bindings",
			`{"vhost":"/","source":"$NAME","destination":"$NAME","destination_type":"queue","routing_key":"$ITEM"}`),
		amqpEach(func(j *job, ch *amqp.Channel, key string) error {
			return ch.QueueBind(j.name, key, j.name, false, nil)
		}),
		balsa("exchange bind $NAME $NAME --key $ITEM"),
		request("POST /api/bindings/%2F/e/$NAME/q/$NAME", `{"routing_key":"$ITEM"}`),
		action("bind", `{"exchange":"$NAME","destination":"$NAME","key":"$ITEM"}`),
	),
	listing: []way{
		get("/api/bindings"), balsa("exchange list $NAME"), balsa("queue describe $NAME"),
		view("exchange?exchange=$NAME"),
	},
	deleting: []way{
		amqpEach(func(j *job, ch *amqp.Channel, key string) error { return ch.QueueUnbind(j.name, key, j.name, nil) }),
		balsa("exchange unbind $NAME $NAME --key $ITEM"), request("DELETE /api/bindings/%2F/e/$NAME/q/$NAME/$ITEM", ""),
	},
}

var policies = kind{
	name: "policies", large: 50,
	creating: append(
		definitions("policies", `{"vhost":"/","name":"$ITEM","pattern":"^$ITEM","definition":{"max-length":9}}`),
		balsa("policy set $ITEM --pattern ^$ITEM max-length=9"),
		request("PUT /api/policies/%2F/$ITEM", `{"pattern":"^$ITEM","definition":{"max-length":9}}`),
		action("set-policy", `{"policy":"$ITEM","pattern":"^$ITEM","definition":"max-length=9"}`),
	),
	listing: []way{get("/api/policies"), balsa("policy list"), view("policies?q=$NAME")},
	deleting: []way{
		balsa("policy delete $ITEMS"), request("DELETE /api/policies/%2F/$ITEM", ""),
		action("delete-policy", `{"policy":"$ITEM"}`),
	},
}

var groups = kind{
	name: "groups", large: 50, before: createTopic, afterwards: deleteTopic,
	creating: append(
		oneByOne(kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			start := kadm.Offsets{j.name: {0: {Topic: j.name, LeaderEpoch: -1}}}
			return nil, j.repeat(true, func(i int) error { return admin.CommitAllOffsets(ctx, j.item(i), start) })
		})),
		balsa("group reset-offsets $ITEM --topic $NAME --to-start --execute"),
	),
	listing: []way{
		kafkaAdmin(func(ctx context.Context, _ *job, admin *kadm.Client) (any, error) { return admin.ListGroups(ctx) }),
		balsa("group list"), balsa("group list --topic $NAME"), balsa("group lag"), view("groups?q=$NAME"),
		view("topic-groups?topic=$NAME"), kafkaTool("consumer.group.ConsumerGroupCommand", "--list"),
	},
	deleting: []way{
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			return admin.DeleteGroups(ctx, j.items()...)
		}),
		balsa("group delete $ITEMS"), action("delete-group", `{"group":"$ITEM"}`),
	},
}

const userPassword = "a-password-of-the-benchmark"

var users = kind{
	name: "users", large: 25,
	creating: append(definitions("users", `{"name":"$ITEM","password":"`+userPassword+`","tags":[]}`),
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			var passwords []kadm.UpsertSCRAM
			for _, name := range j.items() {
				passwords = append(passwords,
					kadm.UpsertSCRAM{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: userPassword})
			}
			return admin.AlterUserSCRAMs(ctx, nil, passwords)
		}),
		balsa("user create $ITEM --generate"),
		request("PUT /api/users/$ITEM", `{"password":"`+userPassword+`","tags":""}`),
		action("create-user", fmt.Sprintf(`{"user":"$ITEM","password":%[1]q,"password-again":%[1]q}`, userPassword)),
	),
	listing: []way{
		get("/api/users"), balsa("user list"), view("users?q=$NAME"),
		kafkaAdmin(func(ctx context.Context, _ *job, admin *kadm.Client) (any, error) {
			return admin.DescribeUserSCRAMs(ctx)
		}),
	},
	deleting: []way{
		balsa("user delete $ITEMS --yes"), request("DELETE /api/users/$ITEM", ""),
		action("delete-user", `{"user":"$ITEM"}`),
	},
}

// aclsOfJob lets the user with the job's name read a topic for each item.
func aclsOfJob(j *job) *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:" + j.name).AllowHosts("*").Topics(j.items()...).Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral)
}

var acls = kind{
	name: "acls", large: 100,
	creating: []way{
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			return admin.CreateACLs(ctx, aclsOfJob(j))
		}),
		balsa("acl allow $NAME read --topic $ITEM"),
		action("add-acl", `{"user":"$NAME","operations":"read","resource":"topic","name":"$ITEM"}`),
	},
	listing: []way{
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			return admin.DescribeACLs(ctx, kadm.NewACLs().Allow("User:"+j.name).AllowHosts().AnyResource().Operations().
				ResourcePatternType(kadm.ACLPatternAny))
		}),
		balsa("acl list"), view("acls?user=$NAME"),
	},
	deleting: []way{
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			return admin.DeleteACLs(ctx, aclsOfJob(j))
		}),
		balsa("acl remove $NAME --yes"),
	},
}

func alterQuotas(op kadm.AlterClientQuotaOp) way {
	return kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
		var entries []kadm.AlterClientQuotaEntry
		for _, name := range j.items() {
			entries = append(entries, kadm.AlterClientQuotaEntry{
				Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &name}}, Ops: []kadm.AlterClientQuotaOp{op},
			})
		}
		return admin.AlterClientQuotas(ctx, entries)
	})
}

var quotas = kind{
	name: "quotas", large: 50,
	creating: []way{
		alterQuotas(kadm.AlterClientQuotaOp{Key: "producer_byte_rate", Value: 1e6}),
		balsa("quota set producer_byte_rate=1MB --client $ITEM"),
		action("set-quota", `{"client":"$ITEM","quota":"producer_byte_rate","value":"1MB"}`),
	},
	listing: []way{view("quotas?"), balsa("quota list")},
	deleting: []way{
		alterQuotas(kadm.AlterClientQuotaOp{Key: "producer_byte_rate", Remove: true}),
		action("remove-quota", `{"client":"$ITEM","quota":"producer_byte_rate"}`),
	},
}

var roles = kind{
	name: "roles", large: 25,
	creating: []way{
		request("PUT /v1/roles/$ITEM", ""), balsa("role create $ITEM"), action("create-role", `{"role":"$ITEM"}`),
	},
	listing: []way{get("/v1/roles"), balsa("role list"), view("roles?q=$NAME")},
	deleting: []way{
		request("DELETE /v1/roles/$ITEM", ""), balsa("role delete $ITEM --yes"),
		action("delete-role", `{"role":"$ITEM"}`),
	},
}

// schemaOfItem is a JSON string that contains an Avro schema.
const schemaOfItem = `"{\"type\":\"fixed\",\"name\":\"$NAME\",\"size\":1$INDEX}"`

var schemas = kind{
	name: "schemas", large: 50,
	creating: []way{
		request("POST /registry/subjects/$ITEM/versions", `{"schema":`+schemaOfItem+`}`),
		balsa("schema import - --yes").with(`{"balsa_schema_export":1,"versions":[`,
			`{"subject":"$ITEM","version":1,"id":$ID,"schema":`+schemaOfItem+`}`, ",", "]}"),
		action("register-schema", `{"subject":"$ITEM","schema":`+schemaOfItem+`}`),
	},
	listing: []way{
		get("/registry/subjects"), get("/registry/schemas"), balsa("schema list"), balsa("schema export"),
		view("subjects?q=$NAME"),
	},
	deleting: []way{request("DELETE /registry/subjects/$ITEM", ""), balsa("schema delete $ITEM --yes")},
}

var teams = kind{
	name: "teams", large: 25,
	creating: append(definitions("vhosts", `{"name":"$ITEM"}`),
		balsa("vhost create $ITEMS"), request("PUT /api/vhosts/$ITEM", "{}"),
		action("create-vhost", `{"vhost":"$ITEM"}`),
	),
	listing: []way{get("/api/vhosts"), balsa("vhost list"), view("vhosts?q=$NAME")},
	deleting: []way{
		balsa("vhost delete $ITEMS --yes"), request("DELETE /api/vhosts/$ITEM", ""),
		action("delete-vhost", `{"vhost":"$ITEM"}`),
	},
}
