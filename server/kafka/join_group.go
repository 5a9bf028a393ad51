package kafka

// JoinGroup (key 11, versions 0 to 9)
//
// The response is sent when the new generation starts. As in Kafka, later requests on the connection wait until then.
// Closing the connection ends the wait.

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/coordinator/group"
)

func handleJoinGroup(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.JoinGroupRequest)
	for i := range req.Protocols { // copy the metadata, because it outlives the frame
		req.Protocols[i].Metadata = bytes.Clone(req.Protocols[i].Metadata)
	}
	r.releaseFrame()
	return s.groups.JoinGroup(r.waitCtx, group.Client{ID: r.clientID, Host: "/" + r.identity.Host}, req), nil
}

// releaseFrame calls r.release if it is set.
func (r *requestContext) releaseFrame() {
	if r.release != nil {
		r.release()
	}
}
