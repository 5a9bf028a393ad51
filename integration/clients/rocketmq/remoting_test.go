package rocketmq

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
)

// The codes of the requests that the client libraries do not offer directly.
const (
	codeOffset      = 14
	codeCreateTopic = 17
	codeLock        = 41
	codeUnlock      = 42
	codeRoute       = 105
	codeReset       = 222
)

type response struct {
	Code   int
	Remark string
	Fields map[string]string `json:"extFields"`
	body   []byte
}

// committedOffset returns the offset of a group in a queue.
func committedOffset(ctx context.Context, gateway, group, topic string, queue int) (string, error) {
	r, err := call(ctx, gateway, codeOffset, map[string]string{"consumerGroup": group, "topic": topic, "queueId": fmt.Sprint(queue)}, nil)
	if err != nil {
		return "", err
	}
	return r.Fields["offset"], nil
}

// signed adds the signature of the tests' user to the fields of a request without a body.
func signed(fields map[string]string) map[string]string {
	fields["AccessKey"] = user
	mac := hmac.New(sha1.New, []byte(secret))
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		mac.Write([]byte(fields[name]))
	}
	fields["Signature"] = base64.StdEncoding.EncodeToString(mac.Sum(nil))
	return fields
}

// call sends one request with a JSON header on a new connection. A response with an error code becomes an error.
func call(ctx context.Context, address string, code int, fields map[string]string, body []byte) (*response, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	header, err := json.Marshal(map[string]any{"code": code, "language": "GO", "version": 317, "opaque": 1, "extFields": fields})
	if err != nil {
		return nil, err
	}
	sizes := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
	sizes = binary.BigEndian.AppendUint32(sizes, uint32(len(header)))
	if _, err := conn.Write(slices.Concat(sizes, header, body)); err != nil {
		return nil, err
	}

	if _, err := io.ReadFull(conn, sizes); err != nil {
		return nil, err
	}
	frame, headerSize := make([]byte, binary.BigEndian.Uint32(sizes)-4), binary.BigEndian.Uint32(sizes[4:])
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, err
	}
	r := &response{body: frame[headerSize:]}
	if err := json.Unmarshal(frame[:headerSize], r); err != nil {
		return nil, err
	}
	if r.Code != 0 {
		return nil, fmt.Errorf("request %d: code %d: %s", code, r.Code, r.Remark)
	}
	return r, nil
}
