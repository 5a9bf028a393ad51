package serve

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/server"
)

// A running balsa dev accepts requests at a Unix socket in the directory devControlDir, which only its user can open. A
// connection carries one devRequest and one devResponse, as JSON.
const (
	devControlDir     = "control"
	devMessageBytes   = 64 << 10
	devRequestTimeout = 10 * time.Second // for reading a request
	// devResponseTimeout covers a restart, which is the longest action.
	devResponseTimeout = 2 * devStartTimeout
)

// devStopAll is the action that ends the cluster. Like "status", it needs no broker.
const devStopAll = "stop all"

// devActions are the actions on one broker.
var devActions = []string{"stop", "kill", "start", "restart"}

type devRequest struct {
	Action string `json:"action"`
	Broker int    `json:"broker"`
}

type devResponse struct {
	ExitCode int               `json:"exit_code"`
	Text     string            `json:"text"` // the state of the broker, or the error
	Brokers  []devBrokerStatus `json:"brokers"`
}

// devBrokerStatus is a row of balsa dev status. A stopped broker has no addresses.
type devBrokerStatus struct {
	ID      int    `json:"id"`
	State   string `json:"state"`
	Address string `json:"address"`
	Console string `json:"console"`
}

func (r devRequest) check() error {
	if !slices.Contains(devActions, r.Action) {
		return base.Usagef("dev: %q is not one of %s; status and purge take no broker",
			r.Action, strings.Join(devActions, ", "))
	}
	if r.Action == "stop" && r.Broker == 0 {
		return base.Usagef("dev stop needs the ID of a broker, or the word all")
	}
	if r.Broker < 1 || r.Broker > maxDevNodes {
		return base.Usagef("dev %s needs the ID of a broker, from 1 to %d", r.Action, maxDevNodes)
	}
	return nil
}

func devSocket(dir string) string { return filepath.Join(dir, devControlDir, server.LocalSocket) }

// askDev sends a request to the cluster that runs in dir.
func askDev(ctx context.Context, dir string, request devRequest) (*devResponse, error) {
	conn, err := server.DialLocal(ctx, devSocket(dir))
	if errors.Is(err, fs.ErrPermission) {
		return nil, base.Errorf(base.ExitFailed, "%s: permission denied; run the command as the user of balsa dev", dir)
	}
	if err != nil {
		return nil, base.Errorf(base.ExitUnreachable,
			"no balsa dev is ready in %s; start it, or give its --data-dir", dir)
	}
	return exchangeWithDev(ctx, conn, dir, request)
}

// exchangeWithDev sends the request, reads the response and closes the connection.
func exchangeWithDev(ctx context.Context, conn net.Conn, dir string, request devRequest) (*devResponse, error) {
	defer conn.Close()
	ctx, cancel := context.WithTimeoutCause(ctx, devResponseTimeout, fmt.Errorf(
		"balsa dev in %s did not answer within %v; if it is suspended, it may still carry out the request later",
		dir, devResponseTimeout))
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := json.NewEncoder(conn).Encode(request); err != nil {
		return nil, err
	}
	var response devResponse
	if err := json.NewDecoder(io.LimitReader(conn, devMessageBytes)).Decode(&response); err != nil {
		return nil, cmp.Or(context.Cause(ctx), fmt.Errorf("balsa dev in %s did not answer: %w", dir, err))
	}
	if response.ExitCode != base.ExitOK {
		return nil, base.Errorf(response.ExitCode, "%s", response.Text)
	}
	return &response, nil
}

// listenDevRequests opens the socket, and delivers its connections one at a time.
func listenDevRequests(ctx context.Context, dataDir string) (_ <-chan net.Conn, closeSocket func(), _ error) {
	dir := filepath.Join(dataDir, devControlDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, nil, err
	}
	socket, err := server.ListenLocal(dir)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	callers := make(chan net.Conn)
	go func() {
		for {
			conn, err := socket.Accept()
			if err != nil {
				_ = socket.Close() // Later callers must fail instead of waiting.
				return
			}
			select {
			case callers <- conn:
			case <-ctx.Done():
				_ = conn.Close()
			}
		}
	}()
	return callers, func() {
		cancel()
		_ = socket.Close()
	}, nil
}

func serveDevRequest(ctx context.Context, d *devCluster, conn net.Conn) {
	_ = conn.SetReadDeadline(time.Now().Add(devRequestTimeout))
	var request devRequest
	if json.NewDecoder(io.LimitReader(conn, devMessageBytes)).Decode(&request) != nil {
		_ = conn.Close()
		return
	}
	var text string
	var err error
	switch request.Action {
	case devStopAll:
		d.stopper = conn
		return
	case "status":
	default:
		if err = request.check(); err == nil {
			text, err = d.apply(ctx, request.Action, request.Broker)
		}
	}
	answerDev(conn, devResponse{Text: text, Brokers: d.status()}, err)
}

// answerDev sends the error, or else the response, and closes the connection.
func answerDev(conn net.Conn, response devResponse, err error) {
	defer conn.Close()
	if err != nil {
		response = devResponse{ExitCode: base.ExitCode(err), Text: err.Error()}
	}
	_ = json.NewEncoder(conn).Encode(response) // The caller may have been interrupted.
}
