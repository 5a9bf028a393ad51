//go:build linux

package simulation

import (
	"fmt"
	"net/http"
	"runtime"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
)

// tenant is an application that creates, uses and deletes objects through the brokers' ports. It keeps its
// connections, one topic and one queue for the whole test. It belongs to one goroutine, which an error ends.
type tenant struct {
	scene
	host   *simnet.Host
	broker *Broker  // receives the requests that any broker can serve
	source *Cluster // for mirrors; it has the topic ownSource

	ownTopic, ownQueue, ownSource string
	ownTopicID                    [16]byte

	kafka []*clientConn // one for each broker
	amqp  amqpSession
}

func newTenant(s scene, source *Cluster, number int) *tenant {
	u := &tenant{
		scene: s, host: s.net.Host(fmt.Sprint("10.1.0.", number+1)), broker: s.Brokers[number%len(s.Brokers)],
		source: source, ownSource: fmt.Sprint("source-", number),
		ownTopic: fmt.Sprint("topic-", number), ownQueue: fmt.Sprint("queue-", number),
	}
	for _, b := range s.Brokers {
		u.kafka = append(u.kafka, u.connect(b.kafkaAddress()))
	}
	u.amqp = u.dialAMQP("/")
	u.ownTopicID = u.newTopic(u.ownTopic)
	u.produce(u.ownTopic)
	u.call(http.MethodPut, "/api/queues/%2F/"+u.ownQueue, object{"durable": true})
	spec := admin.TopicSpec{Name: u.ownSource, Partitions: 1, ReplicationFactor: 1}
	_, errs := source.any().Admin.CreateTopics(s.t.Context(), []admin.TopicSpec{spec}, false)
	s.must(errs[0])
	return u
}

func (u *tenant) connect(address string) *clientConn {
	return &clientConn{host: u.host, find: func() (string, error) { return address, nil }}
}

func (u *tenant) must(err error) {
	if err != nil {
		u.t.Helper()
		u.t.Error(err)
		runtime.Goexit()
	}
}

// object is the body of an HTTP request.
type object map[string]any

func (u *tenant) httpClient(b *Broker) api.Client {
	transport := &http.Transport{DialContext: dialer(u.host), DisableKeepAlives: true}
	return api.Client{Root: "http://" + b.ip() + ":9644", Transport: transport}
}

func (u *tenant) call(method, path string, body any) {
	u.t.Helper()
	_, err := u.httpClient(u.broker).Do(u.t.Context(), method, path, body, nil)
	u.must(err)
}

func (u *tenant) policy(name string) {
	path := "/api/policies/%2F/" + name
	u.call(http.MethodPut, path, object{"pattern": u.ownQueue + "|" + name, "definition": object{"max-length": 100}})
	u.call(http.MethodGet, "/api/queues/%2F/"+u.ownQueue, nil)
	u.call(http.MethodDelete, path, nil)
}

// user also creates a permission.
func (u *tenant) user(name string) {
	own := "^" + name + "$"
	u.call(http.MethodPut, "/api/users/"+name, object{"password": "a long password", "tags": ""})
	u.call(http.MethodPut, "/api/permissions/%2F/"+name, object{"configure": own, "read": own, "write": own})
	u.logIn(name, "a long password")
	u.call(http.MethodDelete, "/api/permissions/%2F/"+name, nil)
	u.call(http.MethodDelete, "/api/users/"+name, nil)
}

func (u *tenant) schema(name string) {
	subject := api.RegistryPath + "/subjects/" + name
	text := fmt.Sprintf(`{"type":"record","name":"R","doc":%q,"fields":[]}`, name)
	u.call(http.MethodPost, subject+"/versions", object{"schema": text})
	u.call(http.MethodGet, subject+"/versions/latest", nil)
	u.call(http.MethodDelete, subject, nil)
	u.call(http.MethodDelete, subject+"?permanent=true", nil)
}

func (u *tenant) mirror(name string) {
	ctx, mirrors := u.t.Context(), u.broker.Process().Mirrors
	_, err := mirrors.Create(ctx, api.NewMirror{Name: name, WithoutMessages: true, Settings: map[string]string{
		"bootstrap.servers": u.source.Brokers[0].kafkaAddress(), "mirror.topics.include": u.ownSource,
		"mirror.definitions.enable": "false",
	}})
	u.must(err)
	u.must(u.wait(time.Minute, func() error {
		time.Sleep(time.Second)
		status, err := mirrors.Status(ctx, name, false)
		if err == nil && status.CompleteUpTo.IsZero() {
			err = fmt.Errorf("the mirror is incomplete: %+v", status)
		}
		return err
	}))
	_, err = mirrors.Change(ctx, name, api.MirrorDelete, api.MirrorChange{DeleteTopics: true})
	u.must(err)
}

// maybeIdle often waits until a partition sleeps, because a sleeping replica is deleted in another way.
func (u *tenant) maybeIdle() {
	if u.intN(2) == 0 {
		time.Sleep(5 * u.o.Sleep)
	}
}
