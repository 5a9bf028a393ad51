package clitest

import (
	"encoding/binary"
	"io"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server"
)

// With --local, the client sends what is meant for the controller to the local broker, and names the controller when it connects (KIP-1242).
func TestLocalSocketStandsForEveryBroker(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	runBroker(t, map[string]string{"log.dirs": data})
	socket, err := server.DialLocal(t.Context(), filepath.Join(data, server.LocalSocket))
	testkit.Must(t, err)
	defer socket.Close()
	req := &kmsg.ApiVersionsRequest{Version: 5, ClientSoftwareName: "balsa", ClientSoftwareVersion: "1", ClusterID: new("any"), NodeID: 2}
	socket.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	answer := make([]byte, 10) // length, correlation ID, error code
	if _, err := io.ReadFull(socket, answer); err != nil || binary.BigEndian.Uint16(answer[8:]) != 0 {
		t.Errorf("%v: % x", err, answer)
	}
}
