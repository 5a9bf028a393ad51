package serve

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// secureDev writes the certificates, first user and client configurations for brokers at the given Kafka addresses. The
// certificate also covers the further hosts. It keeps the CA and user of an earlier run.
func secureDev(dir string, brokers, hosts []string) error {
	w := certRequest{hosts: []string{"localhost"}, also: hosts, brokers: brokers, days: certificateDays, force: true}
	if _, err := w.create(dir); err != nil {
		return err
	}
	// The user may have edited the client configurations, so they are replaced only if the cluster has moved.
	properties, _ := os.ReadFile(filepath.Join(dir, ClientProperties))
	if strings.Contains(string(properties), brokers[0]) {
		return nil
	}
	password, err := os.ReadFile(filepath.Join(dir, adminPasswordFile))
	if err != nil {
		return err
	}
	clients := clientFiles{Brokers: brokers, User: firstUser, Password: strings.TrimRight(string(password), "\r\n")}
	if clients.CA, err = filepath.Abs(filepath.Join(dir, "ca.crt")); err != nil {
		return err
	}
	files, err := clients.files()
	if err != nil {
		return err
	}
	return writeCertFiles(dir, files, true)
}

// printClientFiles lists the sample client configurations and explains how to log in to the console at the given HTTP
// address.
func printClientFiles(w io.Writer, dir, http string) {
	fmt.Fprintf(w, "\nClients need TLS and authentication. Sample configurations for the user %s:\n", firstUser)
	for _, t := range clientTemplates {
		fmt.Fprintf(w, "  %-*s  %s\n", len(dir)+len("/client-librdkafka.conf"), filepath.Join(dir, t.name), t.about)
	}
	fmt.Fprintln(w)
	if http != "" {
		fmt.Fprintf(w, "The console and the manual are at https://%s/. ", localAddress(http))
	}
	fmt.Fprintf(w, "The password of %s is in %s.\n", firstUser, filepath.Join(dir, adminPasswordFile))
}

// adminPasswordFile is the file with the first user's password, in the directory of certificates.
const adminPasswordFile = "admin.password"

// EnsureDevAdmin makes sure that the admin user of the sample client configurations exists and can log in. The argument
// `secured` is the directory of those configurations, and dataDir is the data directory of a running broker.
//
// Brokers create the admin user only in a cluster that has never had a user. It is therefore missing if another user
// was created while the cluster ran without --secure. If the admin user exists with a different password,
// EnsureDevAdmin does not replace the password, but returns an error that explains how to do so.
func EnsureDevAdmin(ctx context.Context, secured, dataDir string) error {
	ctx, cancel := context.WithTimeout(ctx, operations.StatusTimeout)
	defer cancel()
	passwordFile := filepath.Join(secured, adminPasswordFile)
	creation := createDevAdmin(ctx, passwordFile, dataDir)
	a, err := base.NewConnector(base.ConnectorOptions{Config: filepath.Join(secured, ClientProperties)})
	if err != nil {
		return err
	}
	cl, err := a.Dial(ctx, operations.StatusTimeout)
	switch {
	case err == nil:
		cl.Close()
		return nil
	case creation != nil:
		return fmt.Errorf("the user %s cannot be created: %w", firstUser, creation)
	case base.ExitCode(err) != base.ExitRefused:
		return err
	}
	complete := func(command string) string { return base.ProgramName() + " " + command }
	return fmt.Errorf("the user %s exists with a password other than that in %s, so the client configurations there do not work. To set that password, run:\n  %s",
		firstUser, passwordFile, humanize.Command(complete, "user password", []string{firstUser}, "--local", "--data-dir", dataDir, "--password-file", passwordFile))
}

// createDevAdmin creates the first user through a broker's local socket, unless the user exists.
func createDevAdmin(ctx context.Context, passwordFile, dataDir string) error {
	socket, err := base.FindSocket(dataDir)
	if err != nil {
		return err
	}
	cl, err := base.DialLocal(ctx, socket, operations.StatusTimeout)
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := operations.NewClient(cl)
	if exists, err := operations.UserExists(ctx, adm, firstUser); exists || err != nil {
		return err
	}
	password, err := os.ReadFile(passwordFile)
	if err != nil {
		return err
	}
	return operations.SetPassword(ctx, adm, firstUser, strings.TrimRight(string(password), "\r\n"),
		[]int8{meta.ScramSHA256})
}
