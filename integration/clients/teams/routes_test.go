package teams

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// Each function lists all that its protocol can list. It also asks for the target's canaries, by their plain names and
// by the names that the operator uses.

// revealingRoutes are the routes on which a member must find its own canaries.
var revealingRoutes = strings.Fields(`
	Metadata DescribeTopicPartitions ListGroups ListTransactions DescribeACLs DescribeClientQuotas
	DescribeUserSCRAMCredentials DescribeLogDirs ListConfigResources OffsetFetch Fetch

	basic.get ZeroMQ

	GetAllTopics GetAllTopicConfigs GetSubscriptionGroups GetAllProducers GetBrokerConsumeStats GetConsumerList
	GetConsumerConnections GetProducerConnections PullMessage

	/api/vhosts /api/queues /api/exchanges /api/bindings /api/policies /api/connections /api/consumers /api/users
	/api/definitions /api/queues/VHOST/canary-queue/peek
	/registry/subjects /registry/schemas /registry/schemas/ids/1 /registry/subjects/canary-value/versions/1
	/v1/clients /v1/rocketmq/groups /v1/usage /metrics/kafka
	/v1/console/topics /v1/console/groups /v1/console/queues /v1/console/messages
	/console/topics /console/groups /console/queues /console/exchanges /console/connections /console/subjects
	/console/users /console/acls /console/policies`)

// spellings returns the names by which a client could ask for something of the target.
func (to target) spellings(name string) []string {
	return []string{name, meta.Qualify(to.team, name), to.team + "." + name}
}

func askKafka(t *testing.T, b harness.TeamBroker, to target) (all []exchange) {
	client := kafkaClient(t, []string{b.KafkaAddr})
	defer client.Close()
	ask := func(r kmsg.Requestor, request kmsg.Request) {
		route := kmsg.NameForKey(request.Key())
		asked, _ := json.Marshal(request)
		response, err := r.Request(deadline(t), request)
		if err != nil {
			t.Fatalf("%s: %v", route, err)
		}
		text, _ := json.Marshal(response)
		all = append(all, exchange{route, route + string(asked), string(response.AppendTo(text))}) // with the records
	}

	acls, partitions := kmsg.NewPtrDescribeACLsRequest(), kmsg.NewPtrDescribeTopicPartitionsRequest()
	acls.ResourceType, acls.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	acls.Operation, acls.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	for _, request := range []kmsg.Request{
		acls, partitions, kmsg.NewPtrMetadataRequest(), kmsg.NewPtrListGroupsRequest(),
		kmsg.NewPtrListTransactionsRequest(), kmsg.NewPtrDescribeClientQuotasRequest(),
		kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(), kmsg.NewPtrDescribeLogDirsRequest(),
		kmsg.NewPtrListConfigResourcesRequest(), kmsg.NewPtrListPartitionReassignmentsRequest(),
		&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: to.topicID}}},
		&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}, // Its listeners name the teams.
		}},
	} {
		ask(client, request)
	}
	for _, name := range to.spellings(canary) {
		ask(client, &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: name, MemberEpoch: -1}}})
		ask(client, &kmsg.DescribeGroupsRequest{Groups: []string{name}})
	}

	// Any broker may be the leader.
	for _, broker := range client.DiscoveredBrokers() {
		fetch, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		partition.PartitionMaxBytes = 1 << 20
		fetch.Topics = []kmsg.FetchRequestTopic{
			{TopicID: to.topicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}},
		}
		ask(broker, fetch)
	}
	return all
}

func askAMQP(t *testing.T, b harness.TeamBroker, to target) (all []exchange) {
	get := func(vhost, queue string) (string, error) {
		conn, err := amqp.DialConfig("amqp://"+b.KafkaAddr, amqp.Config{Vhost: vhost})
		if err != nil {
			return "", err
		}
		defer func() { _ = conn.Close() }()
		ch, err := conn.Channel()
		testkit.Must(t, err)
		message, found, err := ch.Get(queue, false)
		if found {
			err = message.Nack(false, true)
		}
		return string(message.Body), err
	}

	for _, vhost := range []string{"/", to.team} {
		for _, queue := range to.spellings(canaryQueue) {
			body, err := get(vhost, queue)
			all = append(all, exchange{"basic.get", "basic.get " + vhost + " " + queue, fmt.Sprint(body, " ", err)})
		}
	}
	return all
}

func askRocketMQ(t *testing.T, b harness.TeamBroker, to target) (all []exchange) {
	client := rocketmqtest.Dial(t, b.GatewayAddr)
	defer client.Close()
	ask := func(route string, code wire.Code, fields ...wire.Field) {
		response := client.Do(code, nil, fields...)
		all = append(all, exchange{route, fmt.Sprintf("%s %s", route, fields), response.Remark + string(response.Body)})
	}

	for route, code := range map[string]wire.Code{
		"GetAllTopics": wire.GetAllTopics, "GetAllTopicConfigs": wire.GetAllTopicConfigs,
		"GetTopicsOfCluster": wire.GetTopicsOfCluster, "GetSystemTopics": wire.GetSystemTopics,
		"GetSubscriptionGroups": wire.GetSubscriptionGroups, "GetAllProducers": wire.GetAllProducers,
		"GetBrokerConsumeStats": wire.GetBrokerConsumeStats, "GetClusterInfo": wire.GetClusterInfo,
		"GetBrokerConfig": wire.GetBrokerConfig, "GetBrokerRuntimeInfo": wire.GetBrokerRuntimeInfo,
	} {
		ask(route, code)
	}
	for _, group := range to.spellings(canaryGroup) {
		ask("GetConsumerList", wire.GetConsumerList, wire.Text("consumerGroup", group))
		ask("GetConsumerConnections", wire.GetConsumerConnections, wire.Text("consumerGroup", group))
		ask("GetProducerConnections", wire.GetProducerConnections, wire.Text("producerGroup", group))
	}
	for _, topic := range to.spellings(canary) {
		ask("PullMessage", wire.PullMessage, rocketmqtest.PullFields("searcher", topic, 0, 0)...)
	}
	return all
}

// askZeroMQ subscribes at the target's port. ZeroMQ can list nothing, so being admitted counts as a find.
func askZeroMQ(t *testing.T, login string, to target) []exchange {
	if to.zeroMQAddr == "" {
		return nil
	}
	peer, err := zmtptest.Dial(t, to.zeroMQAddr, zmtptest.Options{Type: "SUB", User: login, Password: password})
	defer func() { _ = peer.Close() }()
	response := "admitted to " + canary
	if err != nil {
		response = err.Error()
	}
	return []exchange{{"ZeroMQ", "a SUB socket", response}}
}

// otherPaths are the lists that docs/openapi.json does not describe.
var otherPaths = strings.Fields(`
	/metrics /metrics/kafka
	/api/overview /api/nodes /api/vhosts /api/vhosts/VHOST /api/vhosts/VHOST/contents /api/vhosts/VHOST/connections
	/api/vhosts/VHOST/channels /api/vhosts/VHOST/permissions /api/queue-totals /api/queues /api/queues/VHOST
	/api/queues/VHOST/canary-queue /api/queues/VHOST/canary-queue/peek /api/exchanges /api/exchanges/VHOST
	/api/exchanges/VHOST/canary /api/bindings /api/bindings/VHOST /api/policies /api/policies/VHOST
	/api/operator-policies /api/connections /api/channels /api/consumers /api/consumers/VHOST /api/definitions
	/api/definitions/VHOST /api/users /api/users/without-permissions /api/permissions /api/topic-permissions
	/api/vhost-limits /api/user-limits /api/global-parameters /api/parameters /api/shares /api/whoami
	/api/links /api/links/VHOST /api/shovels /api/federation-links
	/api/health/checks/alarms /api/health/checks/node-is-quorum-critical /api/health/checks/port-listener/1
	/registry/subjects /registry/schemas /registry/contexts /registry/schemas/ids/1 /registry/schemas/ids/1/subjects
	/registry/subjects/canary-value/versions/1 /registry/vhosts/VHOST/subjects /registry/vhosts/VHOST/schemas/ids/1`)

func askHTTP(t *testing.T, b harness.TeamBroker, to target) (all []exchange) {
	ask := func(route, path string) {
		_, body := send(t, http.MethodGet, "http://"+b.HTTPAddr+path, "")
		all = append(all, exchange{route, "GET " + path, body})
	}

	for _, route := range otherPaths {
		ask(route, strings.Replace(route, "VHOST", to.team, 1))
	}
	for route, parameters := range describedRoutes(t) {
		paths := map[string]bool{fill(route, parameters, "/", ""): true, fill(route, parameters, to.team, ""): true}
		paths[fill(route, parameters, "/", meta.Qualify(to.team, ""))] = true
		for path := range paths {
			ask(route, path)
			if strings.HasPrefix(path, "/v1/console/") { // The same as a page.
				ask(strings.TrimPrefix(route, "/v1"), strings.TrimPrefix(path, "/v1"))
			}
		}
	}
	return all
}

// fill returns a path with parameters that ask for the canaries. The qualifier precedes their names.
func fill(route string, parameters []parameter, vhost, qualifier string) string {
	values := map[string]string{
		"topic": qualifier + canary, "group": qualifier + canary, "exchange": qualifier + canary,
		"queue": qualifier + canaryQueue, "subject": qualifier + canary + "-value", "partition": "0", "offset": "0",
	}
	query := url.Values{}
	for _, p := range parameters {
		value, known := values[p.Name]
		if !known {
			value = "1"
		}
		switch {
		case p.In == "path":
			route = strings.Replace(route, "{"+p.Name+"}", url.PathEscape(value), 1)
		case p.Required:
			query.Set(p.Name, value)
		}
	}
	if vhost != "/" {
		query.Set("vhost", vhost)
	}
	return route + "?" + query.Encode()
}

type parameter struct {
	Name, In string
	Required bool
}

// describedRoutes returns the GET routes of the HTTP API and the console, so that a new one is searched too.
func describedRoutes(t *testing.T) map[string][]parameter {
	text, err := os.ReadFile("../../../docs/openapi.json")
	testkit.Must(t, err)
	var description struct {
		Paths map[string]struct {
			Get *struct{ Parameters []parameter }
		}
	}
	testkit.Must(t, json.Unmarshal(text, &description))

	routes := map[string][]parameter{}
	for route, methods := range description.Paths {
		if methods.Get != nil {
			routes[route] = methods.Get.Parameters
		}
	}
	return routes
}

func send(t *testing.T, method, address, body string) (status int, text string) {
	request, err := http.NewRequestWithContext(deadline(t), method, address, strings.NewReader(body))
	testkit.Must(t, err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	testkit.Must(t, err)
	return response.StatusCode, string(answer)
}
