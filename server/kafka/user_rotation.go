package kafka

import (
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

// Tagged fields of DescribeUserScramCredentials and AlterUserScramCredentials let a client keep a user's salt, and keep
// the old password valid for a period. See api.SaltTag and api.KeepOldTag.

// addSalts adds the salts to the descriptions of users. SCRAM tells them to anybody who begins a login.
func (s *Server) addSalts(resp *kmsg.DescribeUserSCRAMCredentialsResponse) {
	img := s.node.Image()
	if img.Feature(meta.FeatureBalsa) >= meta.ClosedLevel {
		resp.UnknownTags.Set(api.KeepOldTag, []byte{1})
	}
	if len(resp.Results) != 1 { // only a change of one user needs them
		return
	}

	result := &resp.Results[0]
	for i := range result.CredentialInfos {
		info := &result.CredentialInfos[i]
		if c, ok := img.User(result.User)[info.Mechanism]; ok && info.Mechanism != meta.PlainOnly {
			info.UnknownTags.Set(api.SaltTag, []byte(c.Salt))
		}
	}
}

// rotationOf returns the rotation for which a request asks, or nil.
func rotationOf(req *kmsg.AlterUserSCRAMCredentialsRequest, changes []meta.UserChange) *gateway.Rotation {
	keepOld := api.TagValue(&req.UnknownTags, api.KeepOldTag)
	if keepOld == nil {
		return nil
	}

	millis, err := strconv.ParseUint(string(keepOld), 10, 32)
	rotation := &gateway.Rotation{Period: time.Duration(millis) * time.Millisecond}
	if err != nil || slices.ContainsFunc(changes, func(c meta.UserChange) bool { return c.Name != changes[0].Name }) {
		rotation.Malformed = apiError(protocol.InvalidRequest,
			"Keeping an old password needs one user and a period in milliseconds")
	}
	return rotation
}
