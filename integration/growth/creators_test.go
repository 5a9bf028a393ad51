package growth

import (
	"cmp"
	"errors"
	"fmt"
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
	create func(c *client, name string) error
	remove func(c *client, name string) error // nil if the objects only expire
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
)

func (c *client) prepare() error {
	return cmp.Or(c.createTopic(baseTopic, basePartitions), c.amqp(func(ch *rabbit.Channel) error {
		_, err := ch.QueueDeclare(baseQueue, true, false, false, false, nil)
		return err
	}))
}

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
	return err
}

func deleteGroup(c *client, name string) error {
	_, err := c.admin.DeleteGroup(c.ctx, name)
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

func (c *client) alterQuota(name string, remove bool) error {
	results, err := c.admin.AlterClientQuotas(c.ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &name}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6, Remove: remove}},
	}})
	if err != nil {
		return err
	}
	return refusal(results[0].Err, results[0].ErrMessage)
}

func aclOf(name string) *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:" + name).AllowHosts("*").Topics(name).Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral)
}

// joinAndLeave leaves an empty classic group behind.
func joinAndLeave(c *client, name string) error {
	join := kmsg.JoinGroupRequest{
		Group: name, SessionTimeoutMillis: 6000, RebalanceTimeoutMillis: 6000, ProtocolType: "test",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test"}},
	}
	joined, err := join.RequestWith(c.ctx, c.kafka)
	if err != nil {
		return err
	}
	if joined.ErrorCode != kerr.MemberIDRequired.Code {
		return cmp.Or(coded(joined.ErrorCode, nil), errors.New("the group did not ask for a member ID"))
	}
	leave := kmsg.LeaveGroupRequest{Group: name, Members: []kmsg.LeaveGroupRequestMember{{MemberID: joined.MemberID}}}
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
func overHTTP(prefix string, body func(name string) any) creator {
	return creator{
		create:  func(c *client, name string) error { return c.put(prefix+name, body(name)) },
		remove:  func(c *client, name string) error { return c.delete(prefix + name) },
		repeats: true,
	}
}

type fields = map[string]any

var creators = map[Kind]creator{
	Topics: {
		create: func(c *client, name string) error { return c.createTopic(name, 5*c.width) },
		remove: deleteTopic,
	},
	Partitions: {
		create: func(c *client, _ string) error {
			r, err := c.admin.CreatePartitions(c.ctx, int(c.width), baseTopic)
			return cmp.Or(err, refusal(r[baseTopic].Err, r[baseTopic].ErrMessage))
		},
	},
	TopicSettings: {
		create: func(c *client, name string) error {
			// The topic exists unless memory is short, and the setting is then tried on another one.
			if err := c.createTopic(name, 1); err != nil {
				name = baseTopic
			}
			replicas := strings.Repeat("0:1,", 8000) + "0:1"
			return c.alterConfig(kmsg.ConfigResourceTypeTopic, name, "leader.replication.throttled.replicas", &replicas)
		},
		remove: deleteTopic,
	},
	GroupSettings: {
		create: func(c *client, name string) error {
			return c.alterConfig(kmsg.ConfigResourceTypeGroupConfig, name, "share.auto.offset.reset", new("earliest"))
		},
		remove: func(c *client, name string) error {
			return c.alterConfig(kmsg.ConfigResourceTypeGroupConfig, name, "share.auto.offset.reset", nil)
		},
		repeats: true,
	},

	Queues: {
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
	Policies: overHTTP("/api/policies/%2F/", func(name string) any {
		return fields{"pattern": "^" + name + "(a|b){200}$", "definition": fields{"max-length": 1000}}
	}),
	VHosts:     overHTTP("/api/vhosts/", func(name string) any { return fields{"description": text(name)} }),
	Parameters: overHTTP("/api/global-parameters/", func(name string) any { return fields{"value": text(name)} }),
	Users:      overHTTP("/api/users/", func(name string) any { return fields{"password": name, "tags": ""} }),

	ACLs: {
		create: func(c *client, name string) error {
			results, err := c.admin.CreateACLs(c.ctx, aclOf(name))
			if err != nil {
				return err
			}
			return refusal(results[0].Err, results[0].ErrMessage)
		},
		remove: func(c *client, name string) error {
			results, err := c.admin.DeleteACLs(c.ctx, aclOf(name))
			if err != nil {
				return err
			}
			return results[0].Err
		},
		repeats: true,
	},
	Quotas: {
		create:  func(c *client, name string) error { return c.alterQuota(name, false) },
		remove:  func(c *client, name string) error { return c.alterQuota(name, true) },
		repeats: true,
	},

	Offsets: {
		create: func(c *client, name string) error {
			var offsets kadm.Offsets
			for p := range c.width {
				offsets.AddOffset(baseTopic, p, 0, -1)
			}
			return c.admin.CommitAllOffsets(c.ctx, name, offsets)
		},
		remove: deleteGroup, repeats: true, codeOnly: true,
	},
	ClassicGroups: {create: joinAndLeave, remove: deleteGroup, repeats: true, codeOnly: true},
	ConsumerGroups: {
		create: func(c *client, name string) error {
			return inAndOut(func(epoch int32) error {
				req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
				req.Group, req.MemberID, req.MemberEpoch = name, "member", epoch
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
		create: func(c *client, name string) error {
			return inAndOut(func(epoch int32) error {
				req := kmsg.ShareGroupHeartbeatRequest{
					GroupID: name, MemberID: "member", MemberEpoch: epoch, SubscribedTopicNames: []string{baseTopic},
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
	Producers: {create: produceOnce, free: 100},
	Schemas: {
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
