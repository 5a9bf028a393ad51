package kafka

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// translatedElsewhere lists the APIs whose handlers translate their names, or have none to translate.
var translatedElsewhere = []int16{
	protocol.Produce, protocol.Fetch, protocol.DescribeACLs, protocol.CreateACLs, protocol.DeleteACLs,
	protocol.DescribeClientQuotas, protocol.AlterClientQuotas, protocol.ApiVersions, protocol.SaslHandshake,
	protocol.CreateDelegationToken, protocol.RenewDelegationToken, protocol.ExpireDelegationToken,
	protocol.DescribeDelegationToken, protocol.ShareFetch,
}

// otherStrings lists the fields of strings that hold no name of a topic, a group, a transactional ID or a user, or one
// that renaming.resource translates.
var otherStrings = strings.Fields(`
	Assignor AssignorName ClientHost ClientID ClusterID ConfigNames Dir Documentation Feature GroupState GroupType Host
	InstanceID Key LeaderID MemberID Metadata Name ProcessID Protocol ProtocolType Rack RackID Reason ResourceName
	ServerAssignor SourceTopicRegex State StateFilters StatesFilter Stores SubscribedTopicRegex SubtopologyID Successors
	TransactionState TransactionalIDPattern TypesFilter UnknownStateFilters Value`)

func TestEveryStringOfAnAPIIsClassified(t *testing.T) {
	var visit func(reflect.Type)
	visit = func(message reflect.Type) {
		for f := range message.Fields() {
			known := nameFields[f.Name] != noName || nameFields[message.Name()+"."+f.Name] != noName
			switch inner := innermost(f.Type); {
			case inner.Kind() == reflect.Struct:
				visit(inner)
			case inner.Kind() == reflect.String && !known && !slices.Contains(otherStrings, f.Name):
				t.Errorf("%s.%s is neither in nameFields nor in otherStrings", message.Name(), f.Name)
			}
		}
	}

	for key := range handlers {
		if !slices.Contains(translatedElsewhere, key) {
			visit(reflect.TypeOf(kmsg.RequestForKey(key)).Elem())
			visit(reflect.TypeOf(kmsg.ResponseForKey(key)).Elem())
		}
	}
}
