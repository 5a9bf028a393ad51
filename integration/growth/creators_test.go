package growth

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// creator makes and removes the objects of one kind. They are large where that is possible, so that few fill a broker.
type creator struct {
	request string // the name of the request that create sends, in its front end's Requests
	create  func(c *client, name string) error
	remove  func(c *client, name string) error // nil if the objects only expire
	// removesAll is set if one call of remove deletes every object of the kind.
	removesAll bool
	// repeats is set if create succeeds for an object that exists.
	repeats bool
	// codeOnly is set if the protocol has no room for the reason of a refusal.
	codeOnly bool
	// free is how many objects are accepted although memory is short.
	free int
}

// The objects that prepare creates.
const (
	baseTopic      = "base"
	baseQueue      = "base-queue"
	basePartitions = 100
	// The spare objects get the settings or permissions that a new object would get if it could be created.
	spareTopic = "spare"
	spareName  = "spare" // of a user, a virtual host, a group and a transactional ID
)

func (c *client) prepare() error {
	return cmp.Or(
		c.createTopic(baseTopic, basePartitions), c.createTopic(spareTopic, 1),
		creators[Queues].create(c, baseQueue),
		c.put("/api/users/"+spareName, fields{"password": "secret", "tags": ""}),
		c.put("/api/vhosts/"+spareName, fields{}),
		c.admin.CommitAllOffsets(c.ctx, spareName, kadm.Offsets{spareTopic: {0: {Topic: spareTopic}}}),
		c.inTransaction(func(*kmsg.InitProducerIDResponse) error { return nil }),
	)
}

// batchSize is the number of objects in a request that can create many.
const batchSize = 50

// batchOf returns the names of the objects that one request creates.
func batchOf(name string) (names []string) {
	for i := range batchSize {
		names = append(names, padded(fmt.Sprintf("%s-%d", name, i), 1000))
	}
	return names
}

// padded extends three of four names to a length. Long names make long listings, and short names make many entries.
func padded(name string, length int) string {
	if crc32.ChecksumIEEE([]byte(name))%4 == 0 {
		return name
	}
	return name + strings.Repeat(".", length-len(name))
}

// groupOf returns the ID of a group.
func groupOf(name string) string { return padded(name, 16_000) }

// text returns a string of about 16 KB that differs for each name.
func text(name string) string { return strings.Repeat(name+"-", 16_000/(len(name)+1)) }

// filter returns the arguments of a binding whose compiled form is larger than its text.
func filter(name string) rabbit.Table {
	values := make([]string, 200)
	for i := range values {
		values[i] = fmt.Sprintf("'%s-%d'", name, i)
	}
	return rabbit.Table{"x-filter-sql": "device IN (" + strings.Join(values, ",") + ")"}
}

// refusal combines an error code with its message.
func refusal(err error, message string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", err, message)
}

func coded(code int16, message *string) error {
	return refusal(kerr.ErrorForCode(code), *cmp.Or(message, new("")))
}

func (c *client) createTopic(name string, partitions int32) error {
	r, err := c.admin.CreateTopic(c.ctx, partitions, 1, nil, name)
	return refusal(err, r.ErrMessage)
}

func deleteTopic(c *client, name string) error {
	_, err := c.admin.DeleteTopic(c.ctx, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) { // the creator has used the spare topic
		return nil
	}
	return err
}

func deleteGroup(c *client, name string) error {
	_, err := c.admin.DeleteGroup(c.ctx, groupOf(name))
	return err
}

func (c *client) alterConfig(resource kmsg.ConfigResourceType, name, key string, value *string) error {
	setting := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: value}
	if value == nil {
		setting.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: resource, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{setting},
	}}}
	resp, err := req.RequestWith(c.ctx, c.kafka)
	if err != nil {
		return err
	}
	return coded(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

func (c *client) resetOfGroup(name string, value *string) error {
	return c.alterConfig(kmsg.ConfigResourceTypeGroupConfig, padded(name, 1000), "share.auto.offset.reset", value)
}

// growSettings gives a new topic a large setting. If no topic can be created, it tries the setting on the spare one.
func (c *client) growSettings(name string, set func(topic, key, value string) error) error {
	const key = "leader.replication.throttled.replicas"
	value := strings.Repeat("0:1,", 8000) + "0:1"
	if c.createTopic(name, 1) == nil {
		return set(name, key, value)
	}
	if err := set(spareTopic, key, value); err != nil {
		return err
	}
	return c.alterConfig(kmsg.ConfigResourceTypeTopic, spareTopic, key, nil)
}

func (c *client) alterQuotas(name string, remove bool) error {
	var entries []kadm.AlterClientQuotaEntry
	for _, name := range batchOf(name) {
		entries = append(entries, kadm.AlterClientQuotaEntry{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &name}, {Type: "user", Name: &name}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6, Remove: remove}},
		})
	}
	results, err := c.admin.AlterClientQuotas(c.ctx, entries)
	for _, r := range results {
		err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
	}
	return err
}

func (c *client) alterUsers(name string, remove bool) error {
	var req kmsg.AlterUserSCRAMCredentialsRequest
	for _, name := range batchOf(name) {
		if remove {
			req.Deletions = append(req.Deletions,
				kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: name, Mechanism: 1})
			continue
		}
		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: name, Mechanism: 1, Iterations: 4096, Salt: []byte(name), SaltedPassword: make([]byte, 32),
		})
	}
	resp, err := req.RequestWith(c.ctx, c.kafka)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, coded(r.ErrorCode, r.ErrorMessage))
	}
	return err
}

func createACLs(c *client, name string) error {
	var req kmsg.CreateACLsRequest
	for _, name := range batchOf(name) {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:" + name, Host: "*",
			Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	resp, err := req.RequestWith(c.ctx, c.kafka)
	if err != nil {
		return err
	}
	return coded(resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage)
}

func everyACL() *kadm.ACLBuilder {
	return kadm.NewACLs().Allow().AllowHosts().Topics().Operations().ResourcePatternType(kadm.ACLPatternAny)
}

// joinAndLeave leaves an empty classic group behind.
func joinAndLeave(c *client, name string) error {
	join := kmsg.JoinGroupRequest{
		Group: groupOf(name), SessionTimeoutMillis: 6000, RebalanceTimeoutMillis: 6000, ProtocolType: "test",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test"}},
	}
	joined, err := join.RequestWith(c.ctx, c.kafka)
	if err != nil {
		return err
	}
	if joined.ErrorCode != kerr.MemberIDRequired.Code {
		return cmp.Or(coded(joined.ErrorCode, nil), errors.New("the group did not ask for a member ID"))
	}
	leave := kmsg.LeaveGroupRequest{
		Group: join.Group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: joined.MemberID}},
	}
	_, err = leave.RequestWith(c.ctx, c.kafka)
	return err
}

// inAndOut sends the heartbeats with which a member joins and leaves.
func inAndOut(heartbeat func(epoch int32) error) error {
	if err := heartbeat(0); err != nil {
		return err
	}
	return heartbeat(-1)
}

// produceOnce writes one record to each of some partitions, as a new idempotent producer.
func produceOnce(c *client, _ string) error {
	id, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(c.ctx, c.kafka)
	if err != nil {
		return err
	}
	topics, err := c.admin.ListTopics(c.ctx, baseTopic)
	if err != nil {
		return err
	}
	builder := record.Builder{HasProducer: true, ProducerID: id.ProducerID, ProducerEpoch: id.ProducerEpoch}
	builder.Add(time.Now().UnixMilli(), nil, []byte("x"))
	batch := builder.Build()

	topic := kmsg.ProduceRequestTopic{Topic: baseTopic, TopicID: topics[baseTopic].ID}
	for p := range c.width {
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
	}
	resp, err := (&kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{topic}}).RequestWith(c.ctx, c.kafka)
	if err != nil {
		return err
	}
	for _, p := range resp.Topics[0].Partitions {
		err = cmp.Or(err, coded(p.ErrorCode, p.ErrorMessage))
	}
	return err
}

// overHTTP returns the creator of objects of the management API.
func overHTTP(request, prefix string, body func(name string) any) creator {
	return creator{
		request: request,
		create:  func(c *client, name string) error { return c.put(prefix+name, body(name)) },
		remove:  func(c *client, name string) error { return c.delete(prefix + name) },
		repeats: true,
	}
}

type fields = map[string]any

func policy(name string) any {
	return fields{"pattern": "^" + name + "(a|b){200}$", "definition": fields{"max-length": 1000}}
}

var creators = map[Kind]creator{
	Topics: {
		request: "CreateTopics",
		create:  func(c *client, name string) error { return c.createTopic(name, 5*c.width) },
		remove:  deleteTopic,
	},
	Partitions: {
		request: "CreatePartitions",
		create: func(c *client, name string) error {
			if c.createTopic(name, 1) != nil {
				name = spareTopic
			}
			r, err := c.admin.CreatePartitions(c.ctx, 5*int(c.width), name)
			return cmp.Or(err, refusal(r[name].Err, r[name].ErrMessage))
		},
		remove: deleteTopic,
	},
	TopicSettings: {
		request: "AlterConfigs",
		create: func(c *client, name string) error {
			return c.growSettings(name, func(topic, key, value string) error {
				results, err := c.admin.AlterTopicConfigsState(c.ctx,
					[]kadm.AlterConfig{{Name: key, Value: &value}}, topic)
				if err != nil {
					return err
				}
				return refusal(results[0].Err, results[0].ErrMessage)
			})
		},
		remove: deleteTopic,
	},
	GroupSettings: {
		request: "IncrementalAlterConfigs",
		create: func(c *client, name string) error {
			return c.resetOfGroup(name, new("earliest"))
		},
		remove: func(c *client, name string) error {
			return c.resetOfGroup(name, nil)
		},
		repeats: true,
	},

	Queues: {
		request: "queue.declare",
		create: func(c *client, name string) error {
			return c.amqp(func(ch *rabbit.Channel) error {
				if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
					return err
				}
				return ch.PublishWithContext(c.ctx, "", name, false, false, rabbit.Publishing{})
			})
		},
		remove: func(c *client, name string) error {
			return c.amqp(func(ch *rabbit.Channel) error {
				_, err := ch.QueueDelete(name, false, false, false)
				return err
			})
		},
		repeats: true,
	},
	Exchanges: {
		request: "exchange.declare",
		create: func(c *client, name string) error {
			return c.amqp(func(ch *rabbit.Channel) error {
				return ch.ExchangeDeclare(name, "direct", true, false, false, false, rabbit.Table{"note": text(name)})
			})
		},
		remove: func(c *client, name string) error {
			return c.amqp(func(ch *rabbit.Channel) error { return ch.ExchangeDelete(name, false, false) })
		},
		repeats: true,
	},
	Bindings: {
		request: "queue.bind",
		create: func(c *client, name string) error {
			return c.amqp(func(ch *rabbit.Channel) error {
				return ch.QueueBind(baseQueue, name, "amq.topic", false, filter(name))
			})
		},
		remove: func(c *client, name string) error {
			return c.amqp(func(ch *rabbit.Channel) error {
				return ch.QueueUnbind(baseQueue, name, "amq.topic", filter(name))
			})
		},
		repeats: true,
	},
	Policies: overHTTP("PUT /api/policies/{vhost}/{name}", "/api/policies/%2F/", policy),
	VHosts: overHTTP("PUT /api/vhosts/{vhost}", "/api/vhosts/", func(name string) any {
		return fields{"description": text(name)}
	}),
	Parameters: overHTTP("PUT /api/global-parameters/{name}", "/api/global-parameters/", func(name string) any {
		return fields{"value": text(name)}
	}),

	Users: {
		request: "AlterUserSCRAMCredentials",
		create:  func(c *client, name string) error { return c.alterUsers(name, false) },
		remove:  func(c *client, name string) error { return c.alterUsers(name, true) },
		repeats: true,
	},
	ACLs: {
		request: "CreateACLs",
		create:  createACLs,
		remove: func(c *client, _ string) error {
			results, err := c.admin.DeleteACLs(c.ctx, everyACL())
			if err != nil {
				return err
			}
			return refusal(results[0].Err, results[0].ErrMessage)
		},
		removesAll: true, repeats: true,
	},
	Quotas: {
		request: "AlterClientQuotas",
		create:  func(c *client, name string) error { return c.alterQuotas(name, false) },
		remove:  func(c *client, name string) error { return c.alterQuotas(name, true) },
		repeats: true,
	},

	Offsets: {
		request: "OffsetCommit",
		create: func(c *client, name string) error {
			var offsets kadm.Offsets
			for p := range c.width {
				offsets.AddOffset(baseTopic, p, 0, -1)
			}
			return c.admin.CommitAllOffsets(c.ctx, name, offsets)
		},
		remove: func(c *client, name string) error {
			_, err := c.admin.DeleteGroup(c.ctx, name)
			return err
		},
		repeats: true, codeOnly: true,
	},
	ClassicGroups: {request: "JoinGroup", create: joinAndLeave, remove: deleteGroup, repeats: true, codeOnly: true},
	ConsumerGroups: {
		request: "ConsumerGroupHeartbeat",
		create: func(c *client, name string) error {
			return inAndOut(func(epoch int32) error {
				req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
				req.Group, req.MemberID, req.MemberEpoch = groupOf(name), "member", epoch
				if epoch == 0 {
					req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 6000, []string{baseTopic}
					req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
				}
				resp, err := req.RequestWith(c.ctx, c.kafka)
				if err != nil {
					return err
				}
				return coded(resp.ErrorCode, resp.ErrorMessage)
			})
		},
		remove: deleteGroup, repeats: true,
	},
	ShareGroups: {
		request: "ShareGroupHeartbeat",
		create: func(c *client, name string) error {
			return inAndOut(func(epoch int32) error {
				req := kmsg.ShareGroupHeartbeatRequest{
					GroupID: groupOf(name), MemberID: "member", MemberEpoch: epoch,
					SubscribedTopicNames: []string{baseTopic},
				}
				resp, err := req.RequestWith(c.ctx, c.kafka)
				if err != nil {
					return err
				}
				return coded(resp.ErrorCode, resp.ErrorMessage)
			})
		},
		remove: deleteGroup, repeats: true,
	},
	Transactions: {
		request: "InitProducerID",
		create: func(c *client, name string) error {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = new(text(name)[:2000]), 6000
			resp, err := req.RequestWith(c.ctx, c.kafka)
			if err != nil {
				return err
			}
			return coded(resp.ErrorCode, nil)
		},
		repeats: true, codeOnly: true,
	},
	Producers: {request: "Produce", create: produceOnce, free: 100},
	Schemas: {
		request: "POST subjects/{subject}/versions",
		create: func(c *client, name string) error {
			schema := fmt.Sprintf(`{"type":"record","name":"R","doc":%q,"fields":[]}`, text(name))
			return c.http(http.MethodPost, "/registry/subjects/"+name+"/versions", fields{"schema": schema}, io.Discard)
		},
		remove: func(c *client, name string) error {
			if err := c.delete("/registry/subjects/" + name); err != nil {
				return err
			}
			return c.delete("/registry/subjects/" + name + "?permanent=true")
		},
		repeats: true,
	},
}
