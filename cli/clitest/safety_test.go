package clitest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// fakePair scripts the brokers 1 and 2 of a cluster without topics. Broker 1 is the controller.
type fakePair struct {
	// routes maps the host and path of a tunneled request to a result or an api.Error. The default is status 404.
	routes map[string]any
	fenced bool   // broker 2 is fenced
	fault  string // why broker 2 is outdated, if it is
	ports  [2]int32
}

// start returns the addresses of the brokers.
func (p *fakePair) start(t *testing.T) (addresses []string) {
	var listeners []net.Listener
	for i := range p.ports {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		p.ports[i] = int32(l.Addr().(*net.TCPAddr).Port)
		listeners, addresses = append(listeners, l), append(addresses, l.Addr().String())
	}
	for i, l := range listeners {
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				go serveKafka(c, func(req kmsg.Request) kmsg.Response { return p.respond(req, i == 1 && p.fault != "") })
			}
		}()
	}
	return addresses
}

func (p *fakePair) respond(req kmsg.Request, outdated bool) kmsg.Response {
	resp := req.ResponseKind()
	switch resp := resp.(type) {
	case *kmsg.ApiVersionsResponse:
		for _, key := range []kmsg.Key{kmsg.ApiVersions, kmsg.Metadata, kmsg.DescribeCluster} {
			resp.ApiKeys = append(resp.ApiKeys,
				kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: key.Request().MaxVersion()})
		}
	case *kmsg.MetadataResponse:
		resp.ControllerID = 1
		for i, port := range p.ports {
			resp.Brokers = append(resp.Brokers,
				kmsg.MetadataResponseBroker{NodeID: int32(i + 1), Host: "127.0.0.1", Port: port})
		}
		if outdated {
			resp.UnknownTags.Set(api.OutdatedTag, []byte(p.fault))
		} else if p.fault != "" {
			resp.Brokers[1].UnknownTags.Set(api.OutdatedTag, nil)
		}
	case *kmsg.DescribeClusterResponse:
		if outdated {
			break
		}
		resp.ControllerID = 1
		resp.Brokers = []kmsg.DescribeClusterResponseBroker{{NodeID: 1}, {NodeID: 2, IsFenced: p.fenced}}
		message := api.TagValue(&req.(*kmsg.DescribeClusterRequest).UnknownTags, api.TunnelTag)
		if r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(message))); err == nil {
			resp.UnknownTags.Set(api.TunnelTag, p.serve(r))
		}
	}
	return resp
}

func (p *fakePair) serve(r *http.Request) []byte {
	w := httptest.NewRecorder()
	switch result := p.routes[r.Host+r.URL.Path].(type) {
	case nil:
		http.NotFound(w, r)
	case api.Error:
		http.Error(w, result.Reason, result.Status)
	default:
		json.NewEncoder(w).Encode(result)
	}
	return append([]byte("HTTP/1.1 "+strconv.Itoa(w.Code)+" \r\n\r\n"), w.Body.Bytes()...)
}

// ends checks the exit code of a command, and a part of its output.
func (c commands) ends(line string, want int, says string) {
	c.t.Helper()
	code, stdout, stderr := c.run(line)
	if code != want || !strings.Contains(strings.Join(strings.Fields(stdout+stderr), " "), says) {
		c.t.Errorf("%s: want %d and %q, got %d:\n%s%s", line, want, says, code, stdout, stderr)
	}
}

func TestRule25CheckWithoutPermissionNeedsEvidence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		probe  any
		fenced bool
		code   int
	}{
		{"ready", false, base.ExitOK},
		{api.Error{Status: 503, Reason: "not ready: drained: undrain it"}, false, base.ExitOK},
		{api.Error{Status: 503, Reason: "not ready: behind"}, false, base.ExitUnhealthy},
		{"ready", true, base.ExitUnhealthy},
	} {
		p := fakePair{fenced: c.fenced, routes: map[string]any{
			"any/v1/safety": api.Error{Status: 403}, "1/readyz/in-sync": "ready", "2/readyz/in-sync": c.probe,
		}}
		commands{t, p.start(t)[0]}.ends("cluster status --check", c.code, "Describe on the cluster")
	}
	commands{t, new(fakePair).start(t)[0]}.ends("cluster status --check", base.ExitOK, "only on the in-sync sets")
}

func TestRule25CheckNeedsBrokersThatServeClients(t *testing.T) {
	t.Parallel()
	p := fakePair{routes: map[string]any{
		"2/readyz": api.Error{Status: 502},
		"any/v1/safety": api.Safety{Brokers: []api.BrokerSafety{
			{ID: 1, Up: true, CanStop: true, HasMetadata: true}, {ID: 2, Up: true, CanStop: true, HasMetadata: true},
		}},
	}}
	commands{t, p.start(t)[0]}.ends("cluster status --check", base.ExitUnhealthy, "Broker 2 does not serve clients")
}

func TestRule24CommandsAvoidASickBroker(t *testing.T) {
	t.Parallel()
	p := fakePair{fenced: true, fault: "broker 2 is cut off", routes: map[string]any{
		"any/v1/safety": json.RawMessage(
			`{"brokers": [{"id": 1, "up": true}, {"id": 2, "not_working": true, "fault": "its disk hangs"}]}`),
	}}
	addresses := p.start(t)
	for range 5 {
		commands{t, strings.Join(addresses, ",")}.ends("cluster status", base.ExitOK, "its disk hangs")
	}
	sick := commands{t, addresses[1]}
	sick.ends("cluster status --check", base.ExitUnhealthy, "is not known, because broker 2 is cut off")
	sick.ends("topic list", base.ExitOK, "warning: broker 2 is cut off")
}
