package kafka

// UpdateFeatures (key 57, versions 0 to 2)
//
// As in Kafka 4, the updates are atomic, and the first rejected one becomes the top-level error. On success, versions 0
// and 1 list each feature. Any broker can serve it. A feature can be downgraded to any level that all registered
// brokers support; metadata.version has only one level.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

func handleUpdateFeatures(s *Server, r *requestContext, req *kmsg.UpdateFeaturesRequest, resp *kmsg.UpdateFeaturesResponse) {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()
	updates := make([]meta.FeatureUpdate, len(req.FeatureUpdates))
	for i := range req.FeatureUpdates {
		u := &req.FeatureUpdates[i]
		updates[i] = meta.FeatureUpdate{Name: detach(u.Feature), Level: u.MaxVersionLevel, Type: u.UpgradeType}
		if req.Version == 0 {
			updates[i].Type = meta.Upgrade
			if u.AllowDowngrade {
				updates[i].Type = meta.SafeDowngrade
			}
		}
	}
	twice := duplicates(updates, func(u meta.FeatureUpdate) string { return u.Name })
	var malformed error
	if len(twice) > 0 {
		malformed = apiError(protocol.InvalidRequest, "A feature is named twice.")
	}

	err := r.admin(req.Key(), req.ValidateOnly, nil).UpdateFeatures(ctx, updates, malformed)
	resp.ErrorCode, resp.ErrorMessage = s.changeError(err)
	if errors.Is(err, meta.ErrInvalidUpdate) {
		resp.ErrorMessage = new("The update failed for all features since the following feature had an error: " + err.Error())
	}
	if err == nil && req.Version < 2 {
		for _, u := range updates {
			f := kmsg.NewUpdateFeaturesResponseResult()
			f.Feature = u.Name
			resp.Results = append(resp.Results, f)
		}
	}
}
