package clitest

import (
	"cmp"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// zeroMQ returns the access path of a socket type. A topic gets a confirming port when it is first used.
func (s *aclStage) zeroMQ(socketType string) func(string, *aclResource) error {
	return func(user string, p *aclResource) error {
		if s.zeroMQAddresses[p.topic] == "" {
			s.zeroMQAddresses[p.topic] = loopback.Fixed(s.t)
			_, port, _ := net.SplitHostPort(s.zeroMQAddresses[p.topic])
			kind := map[bool]string{true: " --stream ", false: " --queue "}[p.plain]
			s.must("zeromq bind " + port + kind + p.name + " --confirm --pull --vhost " + p.vhost)
		}
		login := zmtptest.Options{Type: socketType, User: user, Password: stagePassword}
		peer, err := zmtptest.Dial(s.t, s.zeroMQAddresses[p.topic], login)
		if err != nil {
			return s.zeroMQRefusal(peer)
		}
		defer peer.Close()
		if socketType == "REQ" {
			peer.Send("", "x")
			peer.Expect("", "stored")
		}
		return nil
	}
}

// zeroMQRefusal looks up why a peer was refused, which ZMTP cannot say.
func (s *aclStage) zeroMQRefusal(peer net.Conn) error {
	var reason string
	testkit.Until(s.t, "the status names the peer", func() bool {
		all, err := operations.NewClient(s.kafka["root"]).API().ZeroMQ(s.t.Context())
		s.check(err)
		for _, e := range all {
			if e.Refused.Peer == peer.LocalAddr().String() {
				reason = e.Refused.Reason
			}
		}
		return reason != ""
	})
	if strings.Contains(reason, "lacks the permission") {
		return errRefused
	}
	return errors.New(reason)
}

func TestZeroMQEndpointsNeedAlterOnTheCluster(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.setRules(false, "acl allow * all --topic *", "acl allow * create,alter-configs,describe --cluster",
		"acl allow bob alter --cluster")
	_, port, _ := net.SplitHostPort(loopback.Fixed(t))
	alice, bob, asRoot := kadm.NewClient(s.kafka["alice"]), kadm.NewClient(s.kafka["bob"]), new(port+"?user=root")
	create := func(user *kadm.Client) error {
		_, err := user.CreateTopic(t.Context(), 1, 1, map[string]*string{config.ZeroMQEndpoints: &port}, "events")
		return err
	}
	outcome := func(responses kadm.AlterConfigsResponses, err error) error {
		s.check(err)
		return responses[0].Err
	}
	alter := func(user *kadm.Client, op kadm.IncrementalOp, value *string) error {
		change := []kadm.AlterConfig{{Op: op, Name: config.ZeroMQEndpoints, Value: value}}
		return outcome(user.AlterTopicConfigs(t.Context(), change, "events"))
	}
	replace := func(user *kadm.Client, name string, value *string) error {
		all := []kadm.AlterConfig{{Name: name, Value: value}}
		return outcome(user.AlterTopicConfigsState(t.Context(), all, "events"))
	}
	s.want("creating", create(alice), kerr.ClusterAuthorizationFailed)
	s.check(create(bob))
	for what, err := range map[string]error{
		"setting":              alter(alice, kadm.SetConfig, asRoot),
		"appending":            alter(alice, kadm.AppendConfig, asRoot),
		"subtracting":          alter(alice, kadm.SubtractConfig, &port),
		"deleting":             alter(alice, kadm.DeleteConfig, &port),
		"replacing":            replace(alice, config.ZeroMQEndpoints, asRoot),
		"replacing with null":  replace(alice, config.ZeroMQEndpoints, nil),
		"replacing with empty": replace(alice, config.ZeroMQEndpoints, new("")),
	} {
		s.want(what, err, kerr.ClusterAuthorizationFailed)
	}
	s.check(cmp.Or(alter(alice, kadm.SetConfig, &port), replace(alice, config.ZeroMQEndpoints, &port)))
	s.check(replace(alice, "retention.ms", new("3600000")))
	s.must("zeromq status", port+" events false -")

	s.check(replace(bob, config.ZeroMQEndpoints, asRoot))
	s.must("zeromq status", port+" events false root")
	s.check(alter(bob, kadm.DeleteConfig, nil))
	s.hasEndpoints(0)
}
