package clitest

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/neterr"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

const storePassword = "sesame-42"

// keyDirectory makes a directory the working directory, and creates key.pem and cert.pem there.
func keyDirectory(t *testing.T) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "Bob's keys") // advice must quote it
	testkit.Must(t, os.Mkdir(dir, 0o700))
	t.Chdir(dir)
	shell(t, "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost -keyout key.pem -out cert.pem")
}

// shell runs a command line, and skips the test if its program is not installed.
func shell(t *testing.T, line string) []byte {
	t.Helper()
	for _, program := range []string{"sh", strings.Fields(line)[0]} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(line, "PASSWORD", storePassword)).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		t.Fatalf("%s: %v\n%s", line, err, exit.Stderr)
	} else if err != nil {
		t.Fatal(err)
	}
	return out
}

// checkConfig runs config check, and returns what it prints. That is empty if the configuration is valid.
func checkConfig(t *testing.T, settings ...string) string {
	t.Helper()
	args := []string{"balsa", "config", "check", "--kafka-listen", "SSL://127.0.0.1:9092"}
	for _, s := range settings {
		args = append(args, "--set", s)
	}
	var out bytes.Buffer
	if cli.Run(t.Context(), args, strings.NewReader(""), &out, &out) == base.ExitOK {
		return ""
	}
	return out.String()
}

// clientError is the error of a client with these settings, or empty.
func clientError(t *testing.T, settings ...string) string {
	t.Helper()
	testkit.Must(t, os.WriteFile("client", []byte("security.protocol=SSL\n"+strings.Join(settings, "\n")), 0o600))
	conf, err := clientconf.Read("client")
	if err == nil {
		_, err = conf.TLS()
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func TestBrokersAndClientsReadKeyFilesOfOtherTools(t *testing.T) {
	keyDirectory(t)
	shell(t, "openssl pkcs8 -topk8 -in key.pem -passout pass:PASSWORD | cat - cert.pem >pkcs8.pem")
	shell(t, "openssl ec -in key.pem -aes128 -passout pass:PASSWORD | cat - cert.pem >traditional.pem")
	shell(t, "openssl pkcs12 -export -inkey key.pem -in cert.pem -passout pass:PASSWORD -out store.p12")
	shell(t, "openssl x509 -in cert.pem -outform der -out ca.cer")
	for _, store := range []string{"pkcs8.pem", "traditional.pem", "store.p12"} {
		for password, want := range map[string]string{storePassword: "", "": "set ssl.key.password", "wrong": "is not its password"} {
			settings := []string{"ssl.keystore.location=" + store, "ssl.key.password=" + password, "ssl.truststore.location=ca.cer"}
			for who, got := range map[string]string{"broker": checkConfig(t, settings...), "client": clientError(t, settings...)} {
				if (got == "") != (want == "") || !strings.Contains(got, want) {
					t.Errorf("%s with %s and the password %q: %q, want %q", who, store, password, got, want)
				}
			}
		}
	}
	// Kafka's manual ends each line of PEM text with a backslash, so the value is a single line.
	inline := func(file string) string {
		return strings.ReplaceAll(strings.TrimSpace(string(shell(t, "cat "+file))), "\n", " \\\n  ")
	}
	if got := clientError(t, "ssl.truststore.certificates="+inline("cert.pem"), "ssl.keystore.certificate.chain="+inline("cert.pem"),
		"ssl.keystore.key="+inline("pkcs8.pem"), "ssl.key.password="+storePassword); got != "" {
		t.Errorf("inline PEM: %s", got)
	}
}

// Each command that an error advises works as printed, leaves the user's file as it was, and makes a file that is accepted.
func TestAdvisedCommandsWork(t *testing.T) {
	const p12 = "openssl pkcs12 -export -inkey key.pem -in cert.pem -passout pass:PASSWORD -out store.p12"
	for name, c := range map[string]struct {
		create  []string // commands that create the file "given"
		setting string
		answers string // options that stand in for the passwords which a person would type
		suffix  string
	}{
		"a key with PKCS#5 1.5": {
			[]string{"openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in key.pem -passout pass:PASSWORD -out given"},
			"balsa.ssl.key.location", " -passin pass:PASSWORD", ".converted.key",
		},
		"PKCS#12 without a key": {
			[]string{"openssl pkcs12 -export -nokeys -in cert.pem -passout pass:PASSWORD -out given"},
			"ssl.truststore.location", " -passin pass:PASSWORD", ".converted.pem",
		},
		"a JKS key store": {
			[]string{p12, "keytool -importkeystore -srckeystore store.p12 -srcstorepass PASSWORD -destkeystore given -deststoretype JKS -deststorepass PASSWORD"},
			"ssl.keystore.location", " -srcstorepass PASSWORD -deststorepass PASSWORD", ".converted.p12",
		},
		"a JKS trust store": {
			[]string{"keytool -importcert -noprompt -file cert.pem -keystore given -storetype JKS -storepass PASSWORD"},
			"ssl.truststore.location", " -srcstorepass PASSWORD -deststorepass PASSWORD", ".converted.p12",
		},
	} {
		t.Run(name, func(t *testing.T) {
			keyDirectory(t)
			for _, line := range c.create {
				shell(t, line)
			}
			file, err := filepath.Abs("given")
			testkit.Must(t, err)
			check := func(file string) string {
				return checkConfig(t, "balsa.ssl.certificate.location=cert.pem", "balsa.ssl.key.location=key.pem", "ssl.keystore.password="+storePassword,
					"ssl.truststore.password="+storePassword, c.setting+"="+file)
			}
			before := shell(t, "cat given")
			shell(t, advisedCommand(t, check(file))+c.answers)
			if !bytes.Equal(before, shell(t, "cat given")) {
				t.Error("the advised command has changed the user's file")
			}
			if got := check(file + c.suffix); got != "" {
				t.Errorf("the converted file is refused: %s", got)
			}
		})
	}
	t.Run("gossip keys", func(t *testing.T) {
		keyDirectory(t)
		check := func(content []byte) string {
			testkit.Must(t, os.WriteFile("keys", content, 0o600))
			return checkConfig(t, "balsa.ssl.certificate.location=cert.pem", "balsa.ssl.key.location=key.pem", "ssl.truststore.location=cert.pem",
				"balsa.cluster.security=require", "balsa.gossip.keys.location=keys")
		}
		for _, wrong := range []string{"", base64.StdEncoding.EncodeToString([]byte("short"))} {
			if got := check(shell(t, advisedCommand(t, check([]byte(wrong))))); got != "" {
				t.Error(got)
			}
		}
	})
	t.Run("a shared secret", func(t *testing.T) {
		t.Chdir(t.TempDir())
		var out bytes.Buffer
		check := []string{"balsa", "config", "check", "--cluster-listen", "192.0.2.1:9192"}
		cli.Run(t.Context(), check, strings.NewReader(""), &out, &out)
		if _, err := exec.LookPath("openssl"); err != nil {
			t.Skip("openssl is not installed")
		}
		testkit.Must(t, exec.CommandContext(t.Context(), "sh", "-c", advisedCommand(t, out.String())+" > secret").Run())
		if cli.Run(t.Context(), append(check, "--secure", "secret"), strings.NewReader(""), &out, &out) != base.ExitOK {
			t.Fatalf("the advised secret is refused, want it accepted:\n%s", &out)
		}
	})
	t.Run("a missing directory of --secure", func(t *testing.T) {
		t.Chdir(t.TempDir())
		var out bytes.Buffer
		check := []string{"balsa", "config", "check", "--secure", "secure"}
		cli.Run(t.Context(), check, strings.NewReader(""), &out, &out)
		advice := regexp.MustCompile(`balsa cert create \S+ --hosts HOST`).FindString(out.String())
		for _, args := range [][]string{strings.Fields(strings.Replace(advice, "HOST", "localhost", 1)), check} {
			if len(args) == 0 || cli.Run(t.Context(), args, strings.NewReader(""), &out, &out) != base.ExitOK {
				t.Fatalf("%q failed:\n%s", args, &out)
			}
		}
	})
}

func advisedCommand(t *testing.T, message string) string {
	t.Helper()
	found := regexp.MustCompile("`((?:openssl|keytool) [^`]+)`").FindStringSubmatch(message)
	if found == nil {
		t.Fatalf("no command is advised in %q", message)
	}
	return found[1]
}

// Advice for another external tool must be added to TestAdvisedCommandsWork.
func TestEveryAdvisedCommandIsTested(t *testing.T) {
	tested := []string{"openssl pkey", "openssl pkcs12", "openssl rand", "keytool -importkeystore"}
	sources := []string{
		"service/auth/advice.go", "cluster/gossip/keys.go", "cli/serve/openness.go", "cluster/trust/keeper.go",
		"cluster/trust/secret.go",
	}
	command := regexp.MustCompile("[\"`]((?:openssl|keytool) -?\\w+)")
	root := os.DirFS("../..")
	err := fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && slices.Contains([]string{".git", "bin", "integration"}, path) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(root, path)
		for _, found := range command.FindAllSubmatch(source, -1) {
			if !slices.Contains(sources, path) || !slices.Contains(tested, string(found[1])) {
				t.Errorf("%s advises %q, which TestAdvisedCommandsWork does not run", path, found[1])
			}
		}
		return err
	})
	testkit.Must(t, err)
}

func TestConfigCheckListsAllFilesThatCannotBeUsed(t *testing.T) {
	t.Chdir(t.TempDir())
	got := checkConfig(t, "listener.security.protocol.map=SSL:SASL_SSL", "ssl.keystore.location=no.pem", "ssl.truststore.location=no.crt",
		"balsa.cluster.security=require", "balsa.gossip.keys.location=no.keys", "sasl.enabled.mechanisms=OAUTHBEARER",
		"sasl.oauthbearer.jwks.endpoint.url=file:///no.json", "sasl.oauthbearer.expected.issuer=i", "sasl.oauthbearer.expected.audience=a")
	lines := strings.Split(strings.TrimSpace(got), "\n")
	for i, file := range []string{"no.pem", "no.crt", "no.json", "no.keys"} {
		if len(lines) <= i || !strings.Contains(lines[i], file) {
			t.Fatalf("%s is not on line %d:\n%s", file, i+1, got)
		}
	}
}

func TestCertificateWithoutSANIsExplained(t *testing.T) {
	keyDirectory(t)
	list, err := auth.ReadAuthorities("cert.pem")
	testkit.Must(t, err)
	if got := neterr.Cause(list[0].VerifyHostname("localhost")).Error(); !strings.Contains(got, "the common name (CN) does not count") {
		t.Error(got)
	}
}
