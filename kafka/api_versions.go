package kafka

import (
	"maps"
	"regexp"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

// ApiVersions, versions 0-5. A version that is not known is answered in version 0 with UNSUPPORTED_VERSION and the same
// table (conn.answer), so that the client can choose again.
//
// From version 3 on it names the features: those that this broker supports, and those that are finalized for the cluster,
// with the epoch of the latter, which only grows. Version 3 leaves out what is supported from level 0 on, as Kafka
// does: older Java clients cannot read that.
//
// From version 5 on (KIP-1242) a client says which cluster and broker it believes to reach. One that is elsewhere, as addresses were given
// to others, is told to begin with its bootstrap servers again.

func handleAPIVersions(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.ApiVersionsRequest)
	resp := apiVersions()
	resp.Version = req.Version
	if req.Version >= 3 && !(software.MatchString(req.ClientSoftwareName) && software.MatchString(req.ClientSoftwareVersion)) {
		resp.ErrorCode, resp.ApiKeys = protocol.InvalidRequest, nil
		return resp, nil
	}
	// A client of the local socket uses it for every broker, on purpose.
	if code := s.misrouted(req); code != 0 && r.listener != LocalListener {
		resp.ErrorCode, resp.ApiKeys = code, nil
		return resp, nil
	}
	if req.Version >= 3 {
		describeFeatures(resp, s.node.Image(), req.Version)
	}
	return resp, nil
}

func (s *Server) misrouted(req *kmsg.ApiVersionsRequest) int16 {
	if req.Version < 5 {
		return 0
	}
	cluster := s.image().ClusterID
	switch {
	case (req.ClusterID == nil) != (req.NodeID == -1):
		return protocol.InvalidRequest
	case req.ClusterID != nil && cluster != "" && (*req.ClusterID != cluster || req.NodeID != s.node.Self()):
		return protocol.RebootstrapRequired
	}
	return 0
}

// software is what a client may call itself (KIP-511).
var software = regexp.MustCompile(`^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$`)

func apiVersions() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, key := range slices.Sorted(maps.Keys(handlers)) {
		h := handlers[key]
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = key, h.advertised, h.max
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	return resp
}

func describeFeatures(resp *kmsg.ApiVersionsResponse, img *meta.Image, version int16) {
	supported := Features()
	supported[meta.FeatureMetadata] = meta.FeatureRange{Min: meta.MetadataLevel, Max: meta.MetadataLevel}
	supported[meta.FeatureBalsa] = meta.FeatureRange{Max: meta.BalsaLevel}
	for _, name := range slices.Sorted(maps.Keys(supported)) {
		r := supported[name]
		if r.Min == 0 && version < 4 {
			continue
		}
		f := kmsg.NewApiVersionsResponseSupportedFeature()
		f.Name, f.MinVersion, f.MaxVersion = name, r.Min, r.Max
		resp.SupportedFeatures = append(resp.SupportedFeatures, f)
	}
	if img.Features.Epoch == 0 {
		return
	}
	resp.FinalizedFeaturesEpoch = int64(img.Features.Epoch)
	for _, name := range slices.Sorted(maps.Keys(img.Features.Levels)) {
		level := img.Features.Levels[name]
		if level == 0 {
			continue
		}
		f := kmsg.NewApiVersionsResponseFinalizedFeature()
		f.Name, f.MinVersionLevel, f.MaxVersionLevel = name, level, level
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, f)
	}
}

// Features that this front door supports, for the broker's registration: what it serves decides. metadata.version is the
// cluster's own.
func Features() map[string]meta.FeatureRange { return maps.Clone(served()) }

var served = sync.OnceValue(func() map[string]meta.FeatureRange {
	serves := func(key kmsg.Key, version int16) bool {
		h := handlers[key.Int16()]
		return h != nil && h.max >= version
	}
	f := map[string]meta.FeatureRange{}
	if serves(kmsg.ConsumerGroupHeartbeat, 0) {
		f[meta.FeatureGroup] = meta.FeatureRange{Max: 1}
	}
	if serves(kmsg.ShareFetch, 1) {
		f[meta.FeatureShare] = meta.FeatureRange{Max: 1}
	}
	if serves(kmsg.Produce, 12) && serves(kmsg.EndTxn, 5) && serves(kmsg.TxnOffsetCommit, 5) {
		f[meta.FeatureTransaction] = meta.FeatureRange{Max: 2}
	}
	return f
})
