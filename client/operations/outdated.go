package operations

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
)

// BrokersRequest returns a request for the list of brokers, whose response OutdatedIn can read.
func BrokersRequest() *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // Empty means no topics, while nil means all.
	req.UnknownTags.Set(api.OutdatedTag, nil)
	return req
}

// Outdated says which brokers run, but may not know the current state of the cluster. Older brokers report none.
type Outdated struct {
	Self   bool   // the responding broker
	Fault  string // the reason for Self; empty if the other brokers seem to be down
	Others []kmsg.MetadataResponseBroker
}

// OutdatedIn reads the response to a BrokersRequest.
func OutdatedIn(m *kmsg.MetadataResponse) Outdated {
	fault := api.TagValue(&m.UnknownTags, api.OutdatedTag)
	o := Outdated{Self: fault != nil, Fault: string(fault)}
	for _, b := range m.Brokers {
		if api.TagValue(&b.UnknownTags, api.OutdatedTag) != nil {
			o.Others = append(o.Others, b)
		}
	}
	return o
}
