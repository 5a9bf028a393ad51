package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Secure enables TLS, authentication and ACLs, as `balsa serve --secure` does. Only the HTTP port stays unsecured,
// because the harness uses it. Secure runs `balsa cert create` in SecureDir, with a certificate for each named client.
func (o *Options) Secure(ctx context.Context, clients ...string) (err error) {
	if o.Binary == "" {
		if o.Binary, err = Build(); err != nil {
			return err
		}
	}
	args := []string{"cert", "create", o.SecureDir(), "--hosts", "localhost"}
	if len(clients) > 0 {
		args = append(args, "--clients", strings.Join(clients, ","))
	}
	o.secured = true
	o.Env = append(o.Env, "BALSA_SECURE="+o.SecureDir())
	o.Set = append(o.Set, "balsa.http.security=plaintext", "balsa.amqp.listen=")
	_, err = command(ctx, o.Binary, "", args...)
	return err
}

// SecureDir returns the directory with the certificates and passwords of a secured cluster.
func (o *Options) SecureDir() string { return filepath.Join(o.Dir, "secure") }

// SecureDir returns the directory with the cluster's certificates and passwords.
func (c *Cluster) SecureDir() string { return c.o.SecureDir() }

// AsAdmin runs a balsa command as the initial user of a secured cluster, and returns its output. The cluster needs a
// listener named SASL_SSL.
func (c *Cluster) AsAdmin(ctx context.Context, input string, args ...string) (string, error) {
	args = append(args, "--client-config", filepath.Join(c.SecureDir(), "client.properties"), "--brokers", strings.Join(c.Addresses("SASL_SSL"), ","))
	return command(ctx, c.o.Binary, input, args...)
}

// command runs balsa with the given standard input, and returns its output.
func command(ctx context.Context, bin, input string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, bin, args...)
	cmd.Env, cmd.Stdin = brokerEnv(), strings.NewReader(input)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("balsa %s: %w\n%s", strings.Join(args, " "), err, bytes.TrimSpace(exit.Stderr))
	}
	return string(out), err
}

// Binary returns the path of the balsa binary that the cluster runs.
func (c *Cluster) Binary() string { return c.o.Binary }
