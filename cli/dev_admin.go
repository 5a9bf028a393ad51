package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

// adminPasswordFile is the file with the first user's password, in the directory of certificates.
const adminPasswordFile = "admin.password"

// ensureDevAdmin makes the client configurations in the directory secured work. Brokers create the first user only in a cluster that has never had a
// user, so it is missing if one was created while the cluster ran without --secure. An existing user's password is never replaced: the error then says
// how to do that. dataDir is the data directory of a running broker.
func ensureDevAdmin(ctx context.Context, secured, dataDir string) error {
	ctx, cancel := context.WithTimeout(ctx, operations.AnswerTime)
	defer cancel()
	passwordFile := filepath.Join(secured, adminPasswordFile)
	creation := createDevAdmin(ctx, passwordFile, dataDir)
	a, err := newConnector(connectorOptions{config: filepath.Join(secured, clientProperties)})
	if err != nil {
		return err
	}
	cl, err := a.dial(ctx, operations.AnswerTime)
	switch {
	case err == nil:
		cl.Close()
		return nil
	case creation != nil:
		return fmt.Errorf("the user %s cannot be created: %w", firstUser, creation)
	case exitCode(err) != exitRefused:
		return err
	}
	complete := func(command string) string { return programName() + " " + command }
	return fmt.Errorf("the user %s exists with a password other than that in %s, so the client configurations there do not work. To set that password, run:\n  %s",
		firstUser, passwordFile, words.Command(complete, "user password", []string{firstUser}, "--local", "--data-dir", dataDir, "--password-file", passwordFile))
}

// createDevAdmin creates the first user through a broker's local socket, unless the user exists.
func createDevAdmin(ctx context.Context, passwordFile, dataDir string) error {
	socket, err := findSocket(dataDir)
	if err != nil {
		return err
	}
	cl, err := dialLocal(ctx, socket, operations.AnswerTime)
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	users, err := adm.DescribeUserSCRAMs(ctx, firstUser)
	if err != nil {
		return err
	}
	if err := users[firstUser].Err; !errors.Is(err, kerr.ResourceNotFound) {
		return err
	}
	password, err := os.ReadFile(passwordFile)
	if err != nil {
		return err
	}
	return alterUsers(ctx, adm, nil, []kadm.UpsertSCRAM{{
		User: firstUser, Mechanism: kadm.ScramMechanism(meta.ScramSHA256), Iterations: meta.MinIterations, Password: strings.TrimRight(string(password), "\r\n"),
	}})
}
