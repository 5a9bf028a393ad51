package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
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

// setOldPasswords prepares changes of credentials. The argument keepOld is the value of api.KeepOldTag. If it is nil, a
// rotation that is in progress ends.
func (s *Server) setOldPasswords(
	ctx context.Context, r *requestContext, changes []meta.UserChange, keepOld []byte,
) error {
	img := s.node.Image()
	if keepOld == nil {
		var ended []meta.Parameter
		for _, c := range changes {
			if key := meta.OldPasswordKey(c.Name); img.Parameters.Get(key) != "" {
				ended = append(ended, meta.Parameter{ParameterKey: key})
			}
		}
		if len(ended) == 0 {
			return nil
		}
		return s.node.SetParameters(ctx, ended...)
	}

	name := changes[0].Name
	millis, err := strconv.ParseUint(string(keepOld), 10, 32)
	if err != nil || slices.ContainsFunc(changes, func(c meta.UserChange) bool { return c.Name != name }) {
		return apiError(protocol.InvalidRequest, "Keeping an old password needs one user and a period in milliseconds")
	}
	period := time.Duration(millis) * time.Millisecond
	p, err := img.KeepOldPassword(name, changes, time.Now(), period)
	if err == nil {
		err = s.node.SetParameters(ctx, p)
	}
	if err == nil && p.Value != "" {
		s.guard.Changed(r.identity, "AlterUserScramCredentials",
			fmt.Sprintf("kept the old password of user %s for %v", name, period))
	}
	return err
}
