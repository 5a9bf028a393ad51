package runtimes

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/balsa-broker/balsa/internal/testkit"
)

const schemaDir = "serializers/schemas"

// variant is one way to write a record. Each schema has one reference, whose name is also its subject.
type variant struct {
	Type, Text         string
	Import, ImportText string
	Message            string // the full name of a Protobuf message
	Header             bool   // the record names its schema by a GUID in a header
	Normalize          bool
	Value              json.RawMessage
}

// job tells a serializer what to write or read.
type job struct {
	cluster *cluster

	Brokers                []string
	Registry               string
	CAFile, User, Password string             // empty for a plain cluster
	Descriptors            []byte             // a FileDescriptorSet, in place of generated code
	Topics                 map[string]variant // named WRITER.VARIANT, with one record each
}

// serializer is a client library, or Balsa's commands.
type serializer struct {
	write func(*testing.T, job)
	read  func(*testing.T, job) map[string]any // the value or the text of an error, by topic
}

func variants(t *testing.T) map[string]variant {
	text := func(file string) string { return readFile(t, filepath.Join(schemaDir, file)) }
	order := func(typ, extension, reference, message string) variant {
		return variant{
			Type: typ, Text: text("order" + extension), Import: reference, ImportText: text("customer" + extension),
			Message: message, Value: json.RawMessage(`{"item":"thé","customer":{"name":"Ada"}}`),
		}
	}
	all := map[string]variant{
		"avro":     order("AVRO", ".avsc", "shop.Customer", ""),
		"json":     order("JSON", ".json", "customer.json", ""),
		"protobuf": order("PROTOBUF", ".proto", "customer.proto", "shop.Order"),
	}
	for name, v := range maps.Clone(all) {
		v.Header = true
		all[name+"-guid"] = v
	}
	v := all["protobuf"]
	v.Text, v.Message = text("cart.proto"), "shop.Cart.Line"
	all["nested"] = v
	v.Message, v.Value = "shop.Cart", json.RawMessage(`{"counts":{"tea":2},"created":"2024-02-29T12:00:00Z"}`)
	all["map"] = v
	v.Normalize = true
	all["map-normalized"] = v
	return all
}

// supports reports whether a serializer can write a variant. A library reads only such variants.
func supports(name string, v variant) bool {
	switch name {
	case "kafkajs": // It has no headers, message indexes or built-in imports.
		return !v.Header && !strings.HasPrefix(v.Message, "shop.Cart")
	case "python-old", "balsa":
		return !v.Header
	}
	return true
}

// disagree reports whether a library cannot read the Protobuf records of another. docs/ecosystem.md lists these cases.
func disagree(reader, writer string, v variant) bool {
	// These writers register descriptors, whose map entries remain explicit in the stored text.
	explicit := (strings.HasPrefix(writer, "python") || writer == "javascript") && !v.Normalize
	countsEntries := strings.HasPrefix(writer, "python") || writer == "go"
	switch {
	case v.Type != "PROTOBUF" || reader == "balsa" || reader == writer:
		return false
	case writer == "kafkajs": // It writes no message indexes.
		return true
	case reader == "go" && v.Message == "shop.Cart":
		return explicit
	case v.Message != "shop.Cart.Line" || strings.HasPrefix(reader, "python"): // Python's caller names the type.
		return false
	case reader == "javascript":
		return countsEntries
	}
	return true
}

// Every serializer writes every variant, and reads the records of all serializers through another broker's registry.
func TestSerializers(t *testing.T) {
	serializers, variants := installSerializers(t), variants(t)
	names := slices.Sorted(maps.Keys(serializers))
	for _, secure := range []bool{false, true} {
		c := newCluster(t, secure)
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			c.startForSchemas(t)
			written := map[string]variant{}
			for _, writer := range names {
				t.Run(writer+" writes", func(t *testing.T) {
					j := newJob(t, c, 0)
					for name, v := range variants {
						if supports(writer, v) {
							j.Topics[writer+"."+name] = v
						}
					}
					c.balsa(t, slices.AppendSeq([]string{"topic", "create", "--partitions=1"}, maps.Keys(j.Topics))...)
					serializers[writer].write(t, j)
					checkHeaders(t, j)
					maps.Copy(written, j.Topics)
				})
			}
			for _, reader := range names {
				t.Run(reader+" reads", func(t *testing.T) {
					j := newJob(t, c, 1)
					for topic, v := range written {
						if reader == "balsa" || supports(reader, v) {
							j.Topics[topic] = v
						}
					}
					checkValues(t, reader, j, serializers[reader].read(t, j))
				})
			}
			if !secure {
				t.Run("example", func(t *testing.T) { testSchemaExample(t, c) })
			}
		})
	}
}

// checkHeaders makes sure that a library has not ignored the setting for the GUID header.
func checkHeaders(t *testing.T, j job) {
	for topic, r := range j.records(t) {
		if (len(r.Headers) > 0) != j.Topics[topic].Header {
			t.Errorf("%s has the headers %q", topic, r.Headers)
		}
	}
}

func checkValues(t *testing.T, reader string, j job, got map[string]any) {
	for _, topic := range slices.Sorted(maps.Keys(j.Topics)) {
		var want any
		testkit.Must(t, json.Unmarshal(j.Topics[topic].Value, &want))
		writer, _, _ := strings.Cut(topic, ".")
		switch equal, known := reflect.DeepEqual(got[topic], want), disagree(reader, writer, j.Topics[topic]); {
		case !equal && !known:
			t.Errorf("%s: got %v, want %v", topic, got[topic], want)
		case equal && known:
			t.Errorf("%s is readable: update the function disagree and the manual", topic)
		case known:
			t.Logf("%s is unreadable, as documented: %v", topic, got[topic])
		}
	}
}

func testSchemaExample(t *testing.T, c *cluster) {
	example := filepath.Join(examples, "python", "schemas.py")
	out := pipe(t, "", append(installPythonSerializers(t), example, c.addresses(), c.registry(0))...)
	if want := "read {'item': 'tea', 'count': 2}\nread {'item': 'milk', 'count': 1}\n"; out != want {
		t.Errorf("the example printed\n%s\nwant\n%s", out, want)
	}
}

func (c *cluster) registry(node int) string {
	if c.secure {
		return "https://" + c.Nodes[node].HTTPAddr + "/registry"
	}
	return "http://" + c.Nodes[node].HTTPAddr + "/registry"
}

// startForSchemas is like start, but also secures the HTTP ports, which the harness then cannot use.
func (c *cluster) startForSchemas(t *testing.T) {
	if !c.secure {
		c.start(t)
		return
	}
	for _, n := range c.Nodes {
		n.Set = append(n.Set, "balsa.http.security=login")
		testkit.Must(t, n.Start())
	}
	client := &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: c.tlsConfig(t)}}
	defer client.CloseIdleConnections()
	await := func(login, path string, status int) {
		for _, n := range c.Nodes {
			testkit.UntilOK(t, path, func() error {
				response, err := client.Get("https://" + login + n.HTTPAddr + path)
				if err != nil {
					return err
				}
				defer response.Body.Close()
				if response.StatusCode != status {
					return fmt.Errorf("got %s, want %d", response.Status, status)
				}
				return nil
			})
		}
	}
	await("", "/readyz", http.StatusOK)
	c.createUser(t)
	// The library for kafkajs sets the compatibility level of each subject that it registers.
	for name, v := range variants(t) {
		if supports("kafkajs", v) {
			c.balsa(t, "acl", "allow", user, "alter-configs", "--topic", "kafkajs."+name, "--topic", v.Import)
		}
	}
	await("", "/registry/subjects", http.StatusUnauthorized)
	await(user+":"+password+"@", "/registry/subjects", http.StatusOK)
}

// newJob returns a job without topics, which uses the registry of the given node.
func newJob(t *testing.T, c *cluster, node int) job {
	j := job{cluster: c, Brokers: c.Bootstrap(), Registry: c.registry(node), Topics: map[string]variant{}}
	if c.secure {
		j.CAFile, j.User, j.Password = c.caFile(), user, password
	}
	var set descriptorpb.FileDescriptorSet
	for _, file := range compileProtos(t) {
		set.File = append(set.File, protodesc.ToFileDescriptorProto(file))
	}
	var err error
	j.Descriptors, err = proto.Marshal(&set)
	testkit.Must(t, err)
	return j
}

func compileProtos(t *testing.T) linker.Files {
	sources := &protocompile.SourceResolver{ImportPaths: []string{schemaDir}}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(sources)}
	files, err := compiler.Compile(t.Context(),
		"google/protobuf/timestamp.proto", "customer.proto", "order.proto", "cart.proto")
	testkit.Must(t, err)
	return files
}

// records returns the record of each topic.
func (j job) records(t *testing.T) map[string]*kgo.Record {
	ctx, reader := deadline(t), j.cluster.reader(t, slices.Collect(maps.Keys(j.Topics))...)
	records := map[string]*kgo.Record{}
	for len(records) < len(j.Topics) {
		fetches := reader.PollFetches(ctx)
		testkit.Must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { records[r.Topic] = r })
	}
	return records
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	testkit.Must(t, err)
	return string(text)
}
