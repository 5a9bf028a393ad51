package kafka

// JoinGroup (key 11, versions 0 to 9)
//
// The answer comes when the generation begins: the connection waits for it (as in Kafka, it is muted meanwhile), and its end
// ends the wait.

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/coordinator/group"
)

func handleJoinGroup(s *Server, r *requestContext, kreq kmsg.Request) (kmsg.Response, error) {
	req := kreq.(*kmsg.JoinGroupRequest)
	for i := range req.Protocols { // they outlive the frame
		req.Protocols[i].Metadata = bytes.Clone(req.Protocols[i].Metadata)
	}
	r.leaveFrame()
	return s.groups.JoinGroup(r.calm, group.Client{ID: r.clientID, Host: "/" + r.identity.Host}, req), nil
}

// leaveFrame is park, if there is anything to park.
func (r *requestContext) leaveFrame() {
	if r.park != nil {
		r.park()
	}
}
