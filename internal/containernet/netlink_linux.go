package containernet

import (
	"encoding/binary"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

func activeLinks() (links []link, err error) {
	err = dump(unix.RTM_GETLINK, func(h unix.IfInfomsg, a map[uint16][]byte) {
		if h.Flags&unix.IFF_UP != 0 && h.Flags&unix.IFF_LOOPBACK == 0 {
			kind := attributes(a[unix.IFLA_LINKINFO])[unix.IFLA_INFO_KIND]
			links = append(links, link{unix.ByteSliceToString(a[unix.IFLA_IFNAME]), unix.ByteSliceToString(kind)})
		}
	})
	return links, err
}

func mainRoutes() (routes []route, err error) {
	err = dump(unix.RTM_GETROUTE, func(h unix.RtMsg, a map[uint16][]byte) {
		if h.Table == unix.RT_TABLE_MAIN {
			to, _ := netip.AddrFromSlice(a[unix.RTA_DST])
			gateway, _ := netip.AddrFromSlice(a[unix.RTA_GATEWAY])
			routes = append(routes, route{netip.PrefixFrom(to, int(h.Dst_len)), gateway})
		}
	})
	return routes, err
}

// dump calls each with the header and the attributes of every entry in one of the kernel's tables.
func dump[Header any](request int, each func(Header, map[uint16][]byte)) error {
	response, err := syscall.NetlinkRIB(request, unix.AF_UNSPEC)
	if err != nil {
		return err
	}
	messages, err := syscall.ParseNetlinkMessage(response)
	if err != nil {
		return err
	}
	for _, m := range messages {
		if m.Header.Type == unix.NLMSG_DONE {
			break
		}
		var h Header
		n, err := binary.Decode(m.Data, binary.NativeEndian, &h)
		if err != nil {
			return err
		}
		each(h, attributes(m.Data[n:]))
	}
	return nil
}

// attributes parses a list of attributes by type. Unlike the parser in syscall, it also works for a nested list.
//
//	size uint16 (with these four bytes), type uint16, value, padding to a multiple of four bytes
func attributes(b []byte) map[uint16][]byte {
	values := map[uint16][]byte{}
	for len(b) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(b))
		if size < unix.SizeofRtAttr || size > len(b) {
			break
		}
		values[binary.NativeEndian.Uint16(b[2:])&^unix.NLA_F_NESTED] = b[unix.SizeofRtAttr:size]
		b = b[min((size+3)&^3, len(b)):]
	}
	return values
}
