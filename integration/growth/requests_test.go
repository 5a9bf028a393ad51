package growth

import (
	"cmp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/schema/rest"
)

func TestEveryKafkaRequestIsClassified(t *testing.T) {
	var names []string
	for key := range protocol.Versions {
		names = append(names, kmsg.NameForKey(key))
	}
	Kafka.Check(t, names)
}

func TestEveryAMQPMethodIsClassified(t *testing.T) {
	const highestID = 200 // of a class or a method
	var names []string
	for class := range amqp.MethodID(highestID) {
		for method := range amqp.MethodID(highestID) {
			// An unknown method has its numbers in place of a name.
			name := (class<<16 | method).String()
			if !strings.ContainsAny(name, "0123456789") && !strings.HasSuffix(name, "-ok") {
				names = append(names, name)
			}
		}
	}
	AMQP.Check(t, names)
}

func TestEveryRegistryRouteIsClassified(t *testing.T) {
	var names []string
	for _, route := range rest.Routes {
		names = append(names, route.Method+" "+cmp.Or(route.Path, "/"))
	}
	Registry.Check(t, names)
}

// sentBy has the creating requests that need more than one plain broker, each with the test that sends it.
var sentBy = map[string]func(*testing.T){
	"AlterPartitionAssignments": TestShortMemoryOfAnotherBrokerRefusesMetadata,
	"PUT /api/moves/{name}":     TestShortMemoryRefusesAMove,
	"POST /v1/restore":          TestShortMemoryRefusesARestore,
	"POST /v1/mirrors":          TestShortMemoryRefusesAMirrorAndItsReversal,
	"POST /v1/mirror-reversal":  TestShortMemoryRefusesAMirrorAndItsReversal,
}

func TestEveryCreatingRequestIsSentByATest(t *testing.T) {
	for _, front := range []Requests{Kafka, AMQP, RocketMQ, Management, Registry, Operator} {
		for kind, list := range front.Creates {
			for _, request := range namesIn(list) {
				_, sent := others[request]
				if !sent && creators[kind].request != request && sentBy[request] == nil {
					t.Errorf("the request %q has no creator, want one that the tests can repeat", request)
				}
			}
		}
	}
}
