package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// maxFileBytes limits the configuration file.
const maxFileBytes = 1 << 20

// fileEntry is one setting in a configuration file, or a line that cannot be read.
type fileEntry struct {
	line        int
	name, value string
	err         error
}

var (
	// firstStatement matches the first line that is neither blank nor a comment.
	firstStatement = regexp.MustCompile(`(?m)^[ \t]*[^\s#!].*`)
	assignment     = regexp.MustCompile(`^\s*[\w.-]+\s*=`)
	erlangTerms    = regexp.MustCompile(`^\s*(%.*\s+)*\[\s*(%.*\s+)*\{\s*(rabbit|kernel)`)
	// rabbitMQName matches common names in rabbitmq.conf. No Kafka setting matches it.
	rabbitMQName = regexp.MustCompile(`^(listeners\.(tcp|ssl)|loopback_users|default_(user|pass|vhost|permissions|queue_type)|ssl_options|management|` +
		`cluster_(formation|name|partition_handling)|vm_memory_|disk_free_limit|log\.(console|file)|auth_(mechanisms|backends)|consumer_timeout|` +
		`load_definitions|definitions\.|heartbeat$|channel_max|max_message_size|prometheus\.|tcp_listen_options)`)
)

var errRabbitMQFile = fmt.Errorf("configuration file: %w: this is a configuration file of RabbitMQ (rabbitmq.conf or advanced.config), whose settings "+
	"Balsa does not read. Balsa's file is YAML or Kafka's server.properties; balsa.amqp.listen sets the AMQP port, and "+
	"`balsa definitions import` takes over queues, exchanges and users", ErrInvalid)

// loadFile puts the settings of a configuration file into out, and returns all errors in the file. If the first setting
// has the form name=value, the file is read as Java properties, and otherwise as YAML.
func loadFile(file []byte, out map[string]string) []error {
	if len(file) > maxFileBytes {
		return []error{fmt.Errorf("configuration file: %w: larger than %d bytes", ErrInvalid, maxFileBytes)}
	}
	if erlangTerms.Match(file) {
		return []error{errRabbitMQFile}
	}
	isProperties := assignment.MatchString(firstStatement.FindString(lineEnds.Replace(string(file))))
	read := yamlEntries
	if isProperties {
		read = propertiesEntries
	}
	entries, err := read(file)
	if err != nil {
		return []error{err}
	}
	if slices.ContainsFunc(entries, func(e fileEntry) bool { return brokerSetting(e.name) == nil && rabbitMQName.MatchString(e.name) }) {
		return []error{errRabbitMQFile}
	}
	if at := slices.IndexFunc(entries, fileEntry.isBrokenPEM); isProperties && at >= 0 {
		// Report only this error. The other errors would quote the lines of a private key as unknown settings.
		return []error{fmt.Errorf("configuration file, line %d: %w: PEM text is incomplete or outside of any setting; "+
			`in a value, every line of PEM text but the last must end with \`, entries[at].line, ErrInvalid)}
	}
	var mistakes []error
	for _, e := range entries {
		if err := e.putInto(out); err != nil {
			mistakes = append(mistakes, fmt.Errorf("configuration file, line %d: %w", e.line, err))
		}
		if len(mistakes) > maxMistakes {
			break
		}
	}
	if isProperties {
		DropControllerListeners(out)
	}
	return mistakes
}

// isBrokenPEM reports whether the entry is a boundary line of PEM text, or has a value that ends in the middle of PEM text.
func (e fileEntry) isBrokenPEM() bool {
	const begin, end = "-----BEGIN", "-----END"
	return strings.Contains(e.name, begin) || strings.Contains(e.name, end) || strings.Count(e.value, begin) > strings.Count(e.value, end)
}

func (e fileEntry) putInto(out map[string]string) error {
	if e.err != nil {
		return e.err
	}
	name := Canonical(e.name)
	before, twice := out[name]
	if err := Put(out, e.name, e.value); err != nil {
		return err
	}
	if twice && out[name] != before {
		return fmt.Errorf("%w: %s is another name of %s, and the two differ", ErrInvalid, e.name, name)
	}
	return nil
}

// maxMistakes limits how many mistakes one error lists.
const maxMistakes = 50

// joinMistakes returns one error with a line for each mistake, or nil.
func joinMistakes(mistakes []error) error {
	if len(mistakes) > maxMistakes {
		mistakes = append(mistakes[:maxMistakes], errors.New("further mistakes are not listed"))
	}
	return errors.Join(mistakes...)
}

// DropControllerListeners removes the listeners of Kafka's controller, and their settings. Balsa's brokers talk to each other on their own ports,
// and such a listener would otherwise serve clients, often without authentication.
func DropControllerListeners(static map[string]string) {
	for _, controller := range SplitList(strings.ToLower(static["controller.listener.names"])) {
		for _, setting := range []string{"listeners", "advertised.listeners"} {
			list := slices.DeleteFunc(SplitList(static[setting]), func(l string) bool { return strings.HasPrefix(strings.ToLower(l), controller+"://") })
			static[setting] = strings.Join(list, ",")
			if len(list) == 0 {
				delete(static, setting)
			}
		}
		for name := range static {
			if listener, _, _ := forListener(name); listener == controller {
				delete(static, name)
			}
		}
	}
}
