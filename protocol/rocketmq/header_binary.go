package rocketmq

import "github.com/balsa-broker/balsa/internal/binfields"

// decodeBinary decodes a header with EncodingBinary:
//
//	code (2), language (1), version (2), opaque (4), flag (4), remark (4 + text), length of the fields (4),
//	and for each field its name (2 + text) and value (4 + text)
func (c *Command) decodeBinary(header []byte) error {
	r := binfields.Reader{Rest: header}
	c.Code = Code(int16(r.Uint16()))
	c.Language = Language(r.Byte())
	c.Version = int32(int16(r.Uint16()))
	c.Opaque = int32(r.Uint32())
	c.Flag = int32(r.Uint32())
	c.Remark = string(r.Bytes(int(r.Uint32())))
	if size := r.Uint32(); int64(size) != int64(len(r.Rest)) {
		r.Fail()
	}
	for len(r.Rest) > 0 {
		name := r.Bytes(int(r.Uint16()))
		if err := c.addField(name, r.Bytes(int(r.Uint32()))); err != nil {
			return err
		}
	}
	if r.Bad {
		return malformed("the lengths in the header do not add up")
	}
	return nil
}
