package clitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/server/admin"
)

// The commands work against the real HTTP handlers. --wait polls until the operation is complete, and prints what
// blocks it.
func TestClusterDrain(t *testing.T) {
	var asked []string
	left, leaving := 0, false
	s := httptest.NewServer(openAdmin(admin.Options{
		Broker: func(_ context.Context, node int32, do api.BrokerAction) (any, error) {
			asked = append(asked, fmt.Sprint(node, " ", do))
			b := &api.BrokerState{Broker: node, Alive: true, Replicas: 7, State: api.StateDraining, Leads: left}
			leaving = do == api.Decommission || do == api.Inspect && leaving
			switch {
			case node == 9:
				return nil, errors.New("broker 9 is not registered")
			case do == api.Decommission:
				b.State, b.Voter, b.Moving = api.StateDecommissioning, true, 2
			case do == api.CancelDecommission || do == api.Undrain:
				b.State = api.StateActive
			case node == 7:
				b.State = api.StateActive // another operator has ended it
			case left == 0 && leaving:
				b.State = api.StateDecommissioned
			case left == 0:
				b.State, b.Safety = api.StateDrained, &api.BrokerSafety{CanStop: true}
			default:
				b.Waiting, b.Waits = 1, []meta.Waiting{{Topic: "t", Partition: 3, Reason: "nobody is in sync"}}
			}
			if node != 8 {
				left--
			}
			return b, nil
		},
	}).Handler())
	defer s.Close()
	for _, c := range []struct {
		line           string
		code           int
		asked          string
		stdout, stderr string
	}{
		{"drain 2", 0, "2 1", "broker 2: draining, leads 1 partition, holds 7 replicas; 1 blocked, the first: t:3 nobody is in sync", ""},
		{"drain 2 --wait", 0, "2 1,2 0", "broker 2: drained, leads 0 partitions", ""},
		{"drain 2 --wait -o json", 0, "2 1,2 0", `"state": "drained"`, ""},
		{"drain 8 --wait --timeout 1ms", base.ExitFailed, "8 1", "nobody is in sync", "broker 8 is still draining after 1ms"},
		{"undrain 2", 0, "2 2", "broker 2: active", ""},
		{"decommission 2", 0, "2 3", "broker 2: decommissioning, leads 1 partition, holds 7 replicas (2 on their way out), votes in the controller group", "cannot rejoin"},
		{"decommission 2 --dry-run", 0, "2 0", "nothing was changed", "not validated"},
		{"decommission 2 --cancel --dry-run", 0, "2 0", "nothing was changed", ""},
		{"decommission 2 --throttle 1MB", base.ExitUsage, "", "", "--throttle and --http cannot be combined"},
		{"decommission 2 --wait --yes", 0, "2 3,2 0", "broker 2: decommissioned", ""},
		{"decommission 7 --wait", base.ExitFailed, "7 3,7 0", "broker 7: active", "broker 7 is active, which is not the requested state"},
		{"decommission 2 --cancel", 0, "2 4", "broker 2: active", ""},
		{"drain 9", base.ExitFailed, "9 1", "", "broker 9 is not registered"},
		{"drain x", base.ExitUsage, "", "", `"x" is not a broker ID`},
		{"drain", base.ExitUsage, "", "", "BROKER"},
	} {
		asked, left = nil, 1
		var stdout, stderr bytes.Buffer
		line := "balsa cluster " + c.line + " --http " + strings.TrimPrefix(s.URL, "http://")
		code := cli.Run(t.Context(), strings.Fields(line), strings.NewReader(""), &stdout, &stderr)
		if code != c.code || strings.Join(asked, ",") != c.asked || !strings.Contains(stdout.String(), c.stdout) || !strings.Contains(stderr.String(), c.stderr) ||
			(c.stderr == "") != (stderr.Len() == 0) {
			t.Errorf("%s: exit code %d, asked %q\n%s%s", line, code, asked, stdout.String(), stderr.String())
		}
	}
}
