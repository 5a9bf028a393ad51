package auth

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// DefaultExchange is the name under which ACLs refer to AMQP's default exchange.
const DefaultExchange = "amq.default"

// Right is one permission that a request needs: an operation on a resource, under the name that the client used. Each
// protocol translates its requests into Rights, and this package decides which ACLs apply to them.
//
// A struct literal names a resource as Kafka's protocol does. The functions below name queues and exchanges.
type Right struct {
	Operation kmsg.ACLOperation
	Type      kmsg.ACLResourceType
	Name      string

	kind  kind
	vhost string // of a queue or an exchange
	// contents is set if the operation applies to the records of a topic. An ACL for Delete on the cluster does not
	// grant such a permission.
	contents bool
	// direct is set if a message is published to the queue through the default exchange.
	direct bool
	// binds is set if the request creates or removes a binding. key is then its routing key.
	binds bool
	key   string
	// asTopic is set if a name that does not exist would become a plain topic.
	asTopic bool
	// route is set if the request creates a route to the resource.
	route *options.Route
	// administrative is set if an allow rule for Alter on the cluster grants the permission, too.
	administrative bool
	// retriesOf is the stored name of the group whose retry topic a RocketMQ client names.
	retriesOf string
}

// kind is the namespace of a Right's name.
type kind uint8

const (
	kafkaName kind = iota
	queueName
	exchangeName
)

// OnCluster is the permission for an operation on the cluster.
func OnCluster(op kmsg.ACLOperation) Right {
	return Right{Operation: op, Type: kmsg.ACLResourceTypeCluster, Name: ClusterName}
}

// OnRecords is the permission for an operation on the records of a topic, as opposed to the topic itself.
func OnRecords(op kmsg.ACLOperation, topic string) Right {
	return Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: topic, contents: true}
}

// OnQueue is the permission for an operation on a queue or a stream.
func OnQueue(op kmsg.ACLOperation, vhost, name string) Right {
	return Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: name, kind: queueName, vhost: vhost}
}

// OnExchange is the permission for an operation on an exchange. The empty name is the default exchange.
func OnExchange(op kmsg.ACLOperation, vhost, name string) Right {
	if name == "" {
		name = DefaultExchange
	}
	return Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: name, kind: exchangeName, vhost: vhost}
}

// IsExchange reports whether the permission is about an exchange.
func (r Right) IsExchange() bool { return r.kind == exchangeName }

// VHost returns the virtual host of a queue or exchange.
func (r Right) VHost() string { return r.vhost }

// resourceName is the name of the resource as ACLs spell it.
func (r Right) resourceName() string {
	switch r.kind {
	case exchangeName:
		return meta.Scope{Kind: meta.ScopeExchange, VHost: r.vhost, Name: r.Name}.Resource().Name
	case queueName:
		return queueRuleName(meta.QueueName{VHost: r.vhost, Name: r.Name})
	}
	return r.Name
}

// queueRuleName returns the shortest name with which a rule refers to a queue.
func queueRuleName(q meta.QueueName) string {
	if q.VHost == meta.DefaultVHost {
		return q.Name
	}
	return meta.Scope{Kind: meta.ScopeQueue, VHost: q.VHost, Name: q.Name}.Resource().Name
}

// ToDeclareQueue lists the permissions needed to declare a queue. The arguments have the form that options.PlainTable
// returns.
func ToDeclareQueue(vhost, name string, arguments map[string]any) []Right {
	create := OnQueue(kmsg.ACLOperationCreate, vhost, name)
	return withRoutes(create, options.DeclaredRoutes(arguments))
}

// ToDeclareExchange lists the permissions needed to declare an exchange. The arguments have the form that
// options.PlainTable returns.
func ToDeclareExchange(vhost, name string, arguments map[string]any) []Right {
	create := OnExchange(kmsg.ACLOperationCreate, vhost, name)
	if alternate, ok := arguments["alternate-exchange"].(string); ok {
		return withRoutes(create, []options.Route{{Exchange: alternate, KeepsKey: true}})
	}
	return []Right{create}
}

// withRoutes returns create and the permissions for a declaration's routes: Read on the source and Write on each
// destination.
func withRoutes(create Right, routes []options.Route) []Right {
	rights := []Right{create}
	if len(routes) == 0 {
		return rights
	}
	read := create
	read.Operation, read.administrative = kmsg.ACLOperationRead, true
	rights = append(rights, read)
	for _, route := range routes {
		write := OnExchange(kmsg.ACLOperationWrite, create.vhost, route.Exchange)
		if route.Exchange == "" && route.Key != "" {
			write = OnQueue(kmsg.ACLOperationWrite, create.vhost, route.Key)
		}
		write.route, write.administrative = &route, true
		rights = append(rights, write)
	}
	return rights
}

// ToBind lists the permissions needed to bind a queue or an exchange to a source exchange.
func ToBind(vhost, source, target string, toExchange bool) []Right {
	rights := ToUnbind(vhost, source, target, toExchange)
	if toExchange {
		rights[0].route = &options.Route{Exchange: target, KeepsKey: true}
	}
	return rights
}

// ToUnbind lists the permissions needed to remove a binding.
func ToUnbind(vhost, source, target string, toExchange bool) []Right {
	write := OnQueue(kmsg.ACLOperationWrite, vhost, target)
	if toExchange {
		write = OnExchange(kmsg.ACLOperationWrite, vhost, target)
	}
	write.binds = true
	return []Right{write, OnExchange(kmsg.ACLOperationRead, vhost, source)}
}

// WithBindingKey adds the routing key, which a topic permission can restrict, to the result of ToBind or ToUnbind.
func WithBindingKey(rights []Right, key string) []Right {
	source := &rights[len(rights)-1]
	source.binds = true
	source.key = key
	return rights
}

// resource is the object in the metadata that a name resolves to, and that is actually read or written.
type resource struct {
	t kmsg.ACLResourceType
	// A queue, a declared stream and an exchange are identified by kind and scoped. All other resources have a name.
	name   string
	kind   meta.ScopeKind
	scoped meta.QueueName

	queue meta.QueueName // set only for a queue or a stream, which need not exist yet
	topic *meta.Topic    // set only for an existing topic or queue
	depth int            // how many calls of origin have led to it
}

// resolve finds the resource of a permission.
func (r Right) resolve(img *meta.Image) resource {
	local := meta.QueueName{VHost: r.vhost, Name: r.Name}
	switch {
	case r.Type != kmsg.ACLResourceTypeTopic:
		return resource{t: r.Type, name: r.Name}
	case r.kind == exchangeName:
		return resource{t: r.Type, kind: meta.ScopeExchange, scoped: local}
	case r.kind == queueName:
		res := queueResource(img, local)
		if r.asTopic && (res.topic == nil || res.topic.VHost() != r.vhost) {
			return resource{t: r.Type, name: meta.Qualify(r.vhost, r.Name), queue: local}
		}
		return res
	}
	if t := img.Topic(r.Name); t != nil {
		return topicResource(t)
	}
	if t := img.DeclaredQueue(meta.QueueName{VHost: meta.DefaultVHost, Name: r.Name}); t != nil {
		return topicResource(t)
	}
	return resource{t: r.Type, name: r.Name}
}

func queueResource(img *meta.Image, name meta.QueueName) resource {
	if t := img.Queue(name.VHost, name.Name); t != nil {
		return topicResource(t)
	}
	return resource{t: kmsg.ACLResourceTypeTopic, kind: meta.ScopeQueue, scoped: name, queue: name}
}

func topicResource(t *meta.Topic) resource {
	if t.Queue == nil {
		return resource{t: kmsg.ACLResourceTypeTopic, name: t.Name, topic: t}
	}
	name := t.Queue.Key()
	return resource{t: kmsg.ACLResourceTypeTopic, kind: meta.ScopeQueue, scoped: name, queue: name, topic: t}
}

// ruleName returns the name of a topic or queue in rules and messages.
func (r resource) ruleName() string {
	if r.kind == "" {
		return r.name
	}
	return queueRuleName(r.scoped)
}
