package kafka

// DescribeCluster (key 60, versions 0 to 2)
//
// Addresses are those of the client's listener.
//
// Deviations from Kafka: controllers have no listener of their own, so endpoint type 2 is rejected. Two tagged fields
// are specific to Balsa. A request with api.NodeTag gets an api.NodeInfo for each broker, and api.TunnelTag carries
// an HTTP request (operator.go).

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

// hasThrottleRate reports whether the dynamic settings of a broker or of the cluster limit its replication.
func hasThrottleRate(img *meta.Image, broker int32) bool {
	return slices.ContainsFunc([]string{config.LeaderThrottledRate, config.FollowerThrottledRate},
		func(name string) bool { return img.BrokerConfig[broker][name] != "" || img.ClusterConfig[name] != "" })
}

func (s *Server) nodeInfo(b *meta.Broker) []byte {
	info := api.NodeInfo{
		Version: b.Version, Drained: b.Drained, Leaving: b.Leaving, DiskFull: s.node.DiskFull(b.ID),
		Voter: slices.Contains(s.node.Voters(), b.ID), Security: s.node.Security(b.ID),
		Throttled: new(hasThrottleRate(s.node.Image(), b.ID)),
	}
	if disk := s.node.Disk(b.ID); disk.Known() {
		info.MinFreeBytes = &disk.MarkBytes
		info.RoomBytes = new(disk.RoomBytes())
	}
	if at := s.node.Broker(b.ID).DownSince; !at.IsZero() {
		info.Down = at.UTC().Truncate(time.Millisecond)
	}
	j, err := json.Marshal(info)
	if err != nil {
		panic(err) // a NodeInfo always encodes
	}
	return j
}

func handleDescribeCluster(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.DescribeClusterRequest)
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.ControllerID = -1
	resp.ClusterAuthorizedOperations = math.MinInt32
	resp.EndpointType = req.EndpointType
	if req.Version >= 1 && req.EndpointType != 1 {
		code, msg := protocol.UnsupportedEndpointType, "Unsupported endpoint type"
		if req.EndpointType == 2 {
			code, msg = protocol.MismatchedEndpointType, "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
		}
		resp.ErrorCode, resp.ErrorMessage = code, &msg
		return resp, nil
	}
	if message := api.TagValue(&req.UnknownTags, api.TunnelTag); message != nil {
		client, err := clientOf(r, req)
		if err != nil {
			return nil, err
		}
		resp.UnknownTags.Set(api.TunnelTag, s.operate(r, client, message))
	}
	wantsInfo := api.TagValue(&req.UnknownTags, api.NodeTag) != nil && s.guard.Allows(r.identity, opDescribe, aCluster, auth.ClusterName)
	img := s.node.Image()
	resp.ClusterID, resp.ControllerID = img.ClusterID, s.node.Controller()
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		b := img.Brokers[id]
		fenced := b.Fenced || !s.node.Broker(id).Alive && id != s.node.Self()
		if fenced && !req.IncludeFencedBrokers {
			continue
		}
		rb := kmsg.NewDescribeClusterResponseBroker()
		rb.NodeID, rb.IsFenced = id, fenced
		if b.Rack != "" {
			rb.Rack = &b.Rack
		}
		if wantsInfo {
			rb.UnknownTags.Set(api.NodeTag, s.nodeInfo(b))
		}
		for _, l := range b.Listeners {
			if l.Name == r.listener {
				rb.Host, rb.Port = r.view.HostPort(l.Host, l.Port)
				resp.Brokers = append(resp.Brokers, rb)
				break
			}
		}
	}
	return resp, nil
}
