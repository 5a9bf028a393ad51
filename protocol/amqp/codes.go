package amqp

// Reply codes of AMQP 0-9-1.
const (
	ReplySuccess       = 200
	ContentTooLarge    = 311
	NoRoute            = 312
	NoConsumers        = 313
	ConnectionForced   = 320
	InvalidPath        = 402
	AccessRefused      = 403
	NotFound           = 404
	ResourceLocked     = 405
	PreconditionFailed = 406
	FrameError         = 501
	SyntaxError        = 502
	CommandInvalid     = 503
	ChannelError       = 504
	UnexpectedFrame    = 505
	ResourceError      = 506
	NotAllowed         = 530
	NotImplemented     = 540
	InternalError      = 541
)

// replies has the name of each reply code, and whether it closes only the channel.
var replies = map[uint16]struct {
	name string
	soft bool
}{
	ReplySuccess:       {"REPLY_SUCCESS", false},
	ContentTooLarge:    {"CONTENT_TOO_LARGE", true},
	NoRoute:            {"NO_ROUTE", true},
	NoConsumers:        {"NO_CONSUMERS", true},
	ConnectionForced:   {"CONNECTION_FORCED", false},
	InvalidPath:        {"INVALID_PATH", false},
	AccessRefused:      {"ACCESS_REFUSED", true},
	NotFound:           {"NOT_FOUND", true},
	ResourceLocked:     {"RESOURCE_LOCKED", true},
	PreconditionFailed: {"PRECONDITION_FAILED", true},
	FrameError:         {"FRAME_ERROR", false},
	SyntaxError:        {"SYNTAX_ERROR", false},
	CommandInvalid:     {"COMMAND_INVALID", false},
	ChannelError:       {"CHANNEL_ERROR", false},
	UnexpectedFrame:    {"UNEXPECTED_FRAME", false},
	ResourceError:      {"RESOURCE_ERROR", false},
	NotAllowed:         {"NOT_ALLOWED", false},
	NotImplemented:     {"NOT_IMPLEMENTED", false},
	InternalError:      {"INTERNAL_ERROR", false},
}

// ReplyName is the name of a reply code, as RabbitMQ writes it in front of its reply texts: "NOT_FOUND".
func ReplyName(code uint16) string { return replies[code].name }

// ClosesChannel reports whether an error with this reply code closes only the channel. All others close the connection.
func ClosesChannel(code uint16) bool { return replies[code].soft }
