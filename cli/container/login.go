package container

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/hostaddr"
)

var (
	passwordName = regexp.MustCompile(`^(KAFKA|RABBITMQ)_(\w+_)?PASS(WORDS?|WD)?(_|$)`)
	// keyPassword matches the variables whose password unlocks a file, and others that are not for a login.
	keyPassword = regexp.MustCompile(`_(KEY|KEYSTORE|TRUSTSTORE|CERTIFICATE|SSL|SECURE)_PASS|_PASSWORD_ENCODER_`)
	// passwordText matches a password in RabbitMQ's settings or definitions, or in the JAAS settings of a Kafka broker.
	passwordText = regexp.MustCompile(`(?m)^[^#%\n]*\bdefault_pass\b|"password_hash"|` +
		`"users"\s*:\s*\[[^}]*"password"|LoginModule[^;]*\buser_|\bKafkaServer\s*\{`)
)

// Account is what the variables of RabbitMQ's images ask the broker to create. Each part may be empty.
type Account struct {
	User, Password string
	VHosts         []string
}

// accountMarker is an empty file in a data directory whose only security has been the login of an Account.
const accountMarker = "secured-by-login-only"

// RecordAccount keeps the marker up to date. Call it before the broker starts, which syncs the directory.
func (c *Container) RecordAccount(dir string, secured bool) error {
	if !secured || c.mode == "" {
		return nil
	}
	return setMarker(path.Join(dir, accountMarker), c.login)
}

// ReadAccount sets c.Account. A cluster gets none, and neither does a broker that has or had other security, because a
// variable that was meant for an application must not add an administrator there.
func (c *Container) ReadAccount(static map[string]string, wasSecured bool) error {
	if c.security(static) != "" || static["balsa.join"] != "" {
		return nil
	}
	if wasSecured && c.mode != modeOpen && !c.exists(path.Join(static["log.dirs"], accountMarker)) {
		return nil
	}
	userFrom, user, userErr := c.take("RABBITMQ_DEFAULT_USER", "RABBITMQ_USERNAME", "RABBITMQ_USER")
	from, password, passwordErr := c.take("RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD", "RABBITMQ_PASS")
	_, vhost, vhostErr := c.take("RABBITMQ_DEFAULT_VHOST", "RABBITMQ_VHOST")
	_, further, furtherErr := c.take("RABBITMQ_VHOSTS")
	if err := errors.Join(userErr, passwordErr, vhostErr, furtherErr); err != nil {
		return err
	}
	c.Account.VHosts = strings.Fields(further)
	if vhost != "" {
		c.Account.VHosts = append(c.Account.VHosts, vhost)
	}
	definitions := static[config.DefinitionsFile]
	switch {
	case password == "" && definitions != "" && c.mode == modeAuto && !c.ownService && c.hasPassword(definitions):
		c.login = true
		c.notef(slog.LevelWarn, "clients of all protocols and the console must log in, because %s has users. "+
			"In a new broker, %s=%s turns the login off",
			definitions, modeVariable, modeOpen)
		return nil
	case password == "" && user == "":
		return nil
	case password == "" && c.ownService:
		c.notef(slog.LevelWarn, "%s is ignored, because there is no password", userFrom)
		return nil
	case password == "": // The other images would use a password that everyone knows.
		return fmt.Errorf("%s names a user without a password; set RABBITMQ_DEFAULT_PASS, or remove it", userFrom)
	case strings.HasPrefix(from, "RABBITMQ_PASSWORD"):
		user = cmp.Or(user, "user") // Bitnami's default
	}
	c.Account.User, c.Account.Password = cmp.Or(user, "guest"), password
	c.login = true
	c.notef(slog.LevelInfo, "clients of all protocols and the console must log in as %q, because %s is set. "+
		"Connections are not encrypted; BALSA_SECURE adds TLS", c.Account.User, from)
	return nil
}

// Authentication describes the ports that the defaults open.
func (c *Container) Authentication() string {
	if c.login {
		return "with a login"
	}
	return "without authentication"
}

// Protect makes the ports of a broker require a login, if ReadAccount has found one. It returns an error if the
// container was given a password, but other machines could still use the broker without one. The settings must be
// complete.
func (c *Container) Protect(static map[string]string) error {
	if c.login {
		requireLogin(static)
	}
	password := c.password(static)
	if password == "" {
		return nil
	}
	b, err := config.NewBroker(static)
	if err != nil {
		return nil //nolint:nilerr // The caller validates the settings, and reports errors in the user's spelling.
	}
	open := openAddresses(b)
	// Balsa's own security settings may leave a port open on purpose, as while a running cluster is secured.
	deliberate := c.ownSecured &&
		slices.ContainsFunc(b.ClientListeners(), func(l config.Listener) bool { return !b.IsOpen(l) })
	if len(open) == 0 || deliberate {
		return nil
	}
	return fmt.Errorf("%s has a password, but clients would need none at %s. Remove it from this container, or "+
		"configure authentication with BALSA_LISTENERS and BALSA_SECURE", password, strings.Join(open, ", "))
}

// requireLogin gives SASL to each listener that is not in the protocol map. Names and addresses stay as they are.
func requireLogin(static map[string]string) {
	names := []string{"PLAINTEXT", config.AMQPName}
	for _, setting := range []string{listeners, "balsa.amqp.listen", "balsa.rocketmq.listen"} {
		for _, entry := range config.SplitList(static[setting]) {
			if name, _, named := strings.Cut(entry, "://"); named {
				names = append(names, strings.ToUpper(name))
			}
		}
	}
	entries := config.SplitList(strings.ToUpper(static[protocolMap]))
	for _, name := range names {
		if !slices.ContainsFunc(entries, func(entry string) bool { return strings.HasPrefix(entry, name+":") }) {
			entries = append(entries, name+":SASL_PLAINTEXT")
		}
	}
	static[protocolMap] = strings.Join(entries, ",")
	setDefault(static, "sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN")
	setDefault(static, "balsa.http.security", "plaintext-login")
}

// openAddresses returns the addresses at which clients on other machines need no login.
func openAddresses(b *config.Broker) (open []string) {
	for _, l := range b.ClientListeners() {
		if b.IsOpen(l) {
			open = append(open, l.Address)
		}
	}
	if _, login := b.HTTPSecurity(); !login {
		open = append(open, b.HTTPListen(), b.SchemaListen())
	}
	if b.ClusterSecurity() != "require" {
		open = append(open, b.ClusterListen())
	}
	return slices.DeleteFunc(open, func(address string) bool { return address == "" || hostaddr.IsLoopback(address) })
}

// password returns a variable, setting or unused file with a password for logging in to another broker's image, or "".
func (c *Container) password(static map[string]string) string {
	for _, name := range c.variables() {
		if c.isPassword(name) {
			return name
		}
	}
	if name := c.firstOfKafka(func(_, value string) bool { return passwordText.MatchString(value) }); name != "" {
		return name
	}
	if c.ownService { // Such a service mounts files for commands, as for balsa definitions import.
		return ""
	}
	for _, point := range c.unusedMounts(static) {
		if file := c.fileWithPassword(point); file != "" {
			return file
		}
	}
	return ""
}

func (c *Container) isPassword(variable string) bool {
	switch kafka := strings.HasPrefix(variable, "KAFKA_"); {
	case !kafka && !strings.HasPrefix(variable, "RABBITMQ_"):
		return false
	case passwordText.MatchString(c.env[variable]) || strings.HasPrefix(variable, "KAFKA_CLIENT_PASSWORDS"):
		return true
	case variable == "RABBITMQ_DEFINITIONS_FILE":
		return !c.login && c.hasPassword(c.env[variable])
	case kafka && c.ownService: // An application's .env file has names such as KAFKA_SASL_PASSWORD.
		return false
	}
	return strings.Contains(variable, "_JAAS_") ||
		(passwordName.MatchString(variable) && !keyPassword.MatchString(variable))
}
