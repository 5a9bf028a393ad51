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
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/server"
)

// A running balsa dev accepts requests at a Unix socket in the directory devControlDir, which only its user can open. A
// connection carries one devRequest and one devResponse, as JSON.
const (
	devControlDir     = "control"
	devMessageBytes   = 64 << 10
	devRequestTimeout = 10 * time.Second // for reading a request
)

var devActions = []string{"stop", "kill", "start", "restart"}

type devRequest struct {
	Action string `json:"action"`
	Broker int    `json:"broker"`
}

type devResponse struct {
	ExitCode int    `json:"exit_code"`
	Text     string `json:"text"` // the state of the broker, or the error
}

func (r devRequest) check() error {
	if !slices.Contains(devActions, r.Action) {
		return base.Usagef("dev: %q is not one of %s", r.Action, strings.Join(devActions, ", "))
	}
	if r.Broker < 1 || r.Broker > maxDevNodes {
		return base.Usagef("dev %s needs the ID of a broker, from 1 to %d", r.Action, maxDevNodes)
	}
	return nil
}

// sendDevRequest implements balsa dev ACTION BROKER.
func sendDevRequest(c *cli.Context) error {
	request := devRequest{Action: c.Args().First()}
	request.Broker, _ = strconv.Atoi(c.Args().Get(1)) // check rejects the result of an error
	if err := request.check(); err != nil {
		return err
	}
	for _, f := range c.Command.Flags {
		fromEnvironment := f.IsSet()
		if name := f.Names()[0]; name != "data-dir" && c.IsSet(name) && !fromEnvironment {
			return base.Usagef("dev %s: --%s applies only when the whole cluster starts", request.Action, name)
		}
	}
	dir := devDir(c)
	conn, err := server.DialLocal(c.Context, filepath.Join(dir, devControlDir, server.LocalSocket))
	if errors.Is(err, fs.ErrPermission) {
		return base.Errorf(base.ExitFailed, "%s: permission denied; run the command as the user of balsa dev", dir)
	}
	if err != nil {
		return base.Errorf(base.ExitUnreachable, "no balsa dev is ready in %s; start it, or give its --data-dir", dir)
	}
	defer conn.Close()
	defer context.AfterFunc(c.Context, func() { _ = conn.Close() })()
	if err := json.NewEncoder(conn).Encode(request); err != nil {
		return err
	}
	var response devResponse
	if err := json.NewDecoder(io.LimitReader(conn, devMessageBytes)).Decode(&response); err != nil {
		return cmp.Or(context.Cause(c.Context), fmt.Errorf("balsa dev in %s did not answer: %w", dir, err))
	}
	if response.ExitCode != base.ExitOK {
		return base.Errorf(response.ExitCode, "%s", response.Text)
	}
	fmt.Fprintf(c.App.Writer, "broker %d: %s\n", request.Broker, response.Text)
	return nil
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
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(devRequestTimeout))
	var request devRequest
	if json.NewDecoder(io.LimitReader(conn, devMessageBytes)).Decode(&request) != nil {
		return
	}
	var response devResponse
	err := request.check()
	if err == nil {
		response.Text, err = d.apply(ctx, request.Action, request.Broker)
	}
	if err != nil {
		response = devResponse{ExitCode: base.ExitCode(err), Text: err.Error()}
	}
	_ = json.NewEncoder(conn).Encode(response) // The caller may have been interrupted.
}
