package kafka

// ListConfigResources (key 74, versions 0 to 1)
//
// Version 0 lists client metrics subscriptions. Version 1 lists the requested resource types, or all of them. As in
// Kafka, only groups with overrides are listed. An unknown type is UNSUPPORTED_VERSION.

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

func handleListConfigResources(s *Server, _ *requestContext, req *kmsg.ListConfigResourcesRequest, resp *kmsg.ListConfigResourcesResponse) {
	img := s.node.Image()
	groups, subscriptions := img.ConfiguredGroups()
	if req.Version == 0 {
		req.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeClientMetrics)}
	}
	known := []kmsg.ConfigResourceType{
		kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig,
	}
	for _, t := range req.ResourceTypes {
		if !slices.Contains(known, kmsg.ConfigResourceType(t)) {
			resp.ErrorCode = protocol.UnsupportedVersion
			return
		}
	}
	add := func(t kmsg.ConfigResourceType, names []string) {
		if len(req.ResourceTypes) > 0 && !slices.Contains(req.ResourceTypes, int8(t)) {
			return
		}
		for _, name := range names {
			c := kmsg.NewListConfigResourcesResponseConfigResource()
			c.Name, c.Type = name, int8(t)
			resp.ConfigResources = append(resp.ConfigResources, c)
		}
	}
	var brokers []string
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		brokers = append(brokers, strconv.Itoa(int(id)))
	}
	add(kmsg.ConfigResourceTypeTopic, img.TopicNames())
	add(kmsg.ConfigResourceTypeBroker, brokers)
	add(kmsg.ConfigResourceTypeBrokerLogger, brokers)
	add(kmsg.ConfigResourceTypeClientMetrics, subscriptions)
	add(kmsg.ConfigResourceTypeGroupConfig, groups)
}
