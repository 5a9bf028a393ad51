// Package format defines what the registry needs from a schema language. Its subpackages implement Avro, Protobuf and
// JSON Schema. None of them reads a file or opens a connection, whatever a schema names.
package format

// Type is a schema language, as the REST API names it.
type Type string

// The supported languages.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

// Limits that apply to every language.
const (
	// MaxTextBytes limits the stored text of one schema.
	MaxTextBytes = 1 << 20
	// MaxSourceBytes limits the text of a schema together with that of its imports.
	MaxSourceBytes = 4 << 20
	// MaxImports limits the transitive references of a schema.
	MaxImports = 1000
	// MaxDepth limits the nesting of a schema, and of a value.
	MaxDepth = 200
	// MaxDecodedBytes limits the JSON form of one value.
	MaxDecodedBytes = 16 << 20
)

// Source is the text of a schema with everything that it refers to.
type Source struct {
	Text string
	// Imports are the transitive references. Each follows those that it needs, and no name occurs twice. They are
	// stored schemas, so they are always parsed as if Lax were set.
	Imports []Import
	// Lax accepts the flaws that other registries have stored, such as invalid names and defaults.
	Lax bool
}

// Import is a referenced schema. Its name is an Avro type, a Protobuf file or the URL of a JSON schema.
type Import struct{ Name, Text string }

// Policy selects how JSON schemas are compared. The other languages ignore it.
type Policy string

// The values of the setting compatibilityPolicy. The empty policy means Strict.
const (
	Strict  Policy = "STRICT"
	Lenient Policy = "LENIENT" // optional properties may be added to open objects
)

// Schema is a parsed schema. It is safe for concurrent use, and the time and memory of each method are bounded.
type Schema interface {
	// Text returns the text to store. Two schemas with the same references are identical if and only if their texts
	// are equal. Parsing the text gives a schema with the same text.
	Text() string
	// Normalized is like Text, but also removes the differences that the setting normalize ignores.
	Normalized() string
	// Names lists the full names by which the record name strategies can know the schema: the name of an Avro type,
	// the names of all Protobuf messages, or the title of a JSON schema.
	Names() []string
	// CanRead lists the reasons why this schema cannot read all data of writer, which has the same type. Each reason
	// is a sentence that names the field, and calls the two schemas "the reader" and "the writer". A comparison that
	// exceeds its limit gives a reason too.
	CanRead(writer Schema, policy Policy) (reasons []string)
	// Decode converts a payload without its prefix into JSON. Only Protobuf uses the message indexes.
	Decode(payload []byte, indexes []int) (Value, error)
	// Encode is the inverse of Decode. It rejects unknown fields. Only Protobuf returns indexes and uses message,
	// which is a full or an unambiguous short name, or empty for the first message.
	Encode(json []byte, message string) (payload []byte, indexes []int, err error)
	// Field describes a top-level field of a message as in Encode, or the whole value if the name is empty.
	Field(message, name string) Field
	// FieldNames lists the names of the top-level fields that the schema declares. A name may occur twice.
	FieldNames(message string) []string
}

// Field says how text without a type, such as a cell of a table, becomes JSON for Encode.
type Field struct {
	Text     bool // It is a string, even if it looks like a number.
	Nullable bool
}

// Value is a decoded payload.
type Value struct {
	JSON []byte // one line, of at most MaxDecodedBytes
	// Message is the full name of the Protobuf message or of the Avro type, if it has one.
	Message string
	// Warnings say what the JSON omits, or which other reading the payload has. They do not quote the payload, so that
	// callers can report each of them once.
	Warnings []string
}

// Indexed is a Schema with several messages. Protobuf schemas implement it.
type Indexed interface {
	// Indexes returns the indexes that Encode returns for a message.
	Indexes(message string) ([]int, error)
}

// Approximate is a Schema of which Encode may ignore some constraints. JSON schemas implement it.
type Approximate interface {
	// Unchecked returns a warning for each such constraint, up to a limit.
	Unchecked() []string
}

// Serializable is a Schema with a binary form. Protobuf schemas implement it.
type Serializable interface {
	// Serialized returns the file descriptor in base64.
	Serialized() (string, error)
}

// Inlinable is a Schema that can be written without references. Avro schemas implement it.
type Inlinable interface {
	// Inlined is like Text, but defines each referenced type where it is first used. It returns the empty string if the
	// result would exceed the limits of a source.
	Inlined() string
}
