package gate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"uuid"
)

// SocketPath is where libvirt's lockd driver connects.
const SocketPath = "/run/libvirt/virtlockd-sock"

// The driver uses libvirt's RPC framing and XDR (src/rpc/virnetprotocol.x, src/locking/lock_protocol.x).
const (
	lockProgram = 0xEA7BEEF
	lockVersion = 1

	procRegister        = 1 // names the guest of a connection
	procRestrict        = 2 // sent only by the process that becomes QEMU
	procAcquire         = 6
	procRelease         = 7
	procCreateLockspace = 8
	// procProbe is not part of the protocol, so virtlockd answers it with an error.
	procProbe = 0x766c766d

	flagShared = 1

	// The wrapper of the driver (hooks/lock-driver) names these operations in place of the domain's ID.
	idCheckpointDelete = 0x766c7602
	idCommit           = 0x766c7603
	idResume           = 0x766c7604
	idPause            = 0x766c7605

	typeReply   = 1
	statusError = 1

	headerSize = 28
	// maxMessage has room for the two strings of a call, of 64 KiB each.
	maxMessage = 256 << 10
)

// header begins each message.
type header struct {
	Length                                            uint32 // including the header
	Program, Version, Procedure, Type, Serial, Status uint32
}

func readMessage(r io.Reader) (header, []byte, error) {
	var h header
	if err := binary.Read(r, binary.BigEndian, &h); err != nil {
		return h, nil, err
	}
	if h.Length < headerSize || h.Length > maxMessage {
		return h, nil, fmt.Errorf("invalid message length %d", h.Length)
	}
	body := make([]byte, h.Length-headerSize)
	_, err := io.ReadFull(r, body)
	return h, body, err
}

func writeMessage(w io.Writer, h header, body []byte) error {
	h.Length = headerSize + uint32(len(body)) //nolint:gosec // a body is at most one error message
	message, err := binary.Append(nil, binary.BigEndian, h)
	if err != nil {
		return err
	}
	_, err = w.Write(append(message, body...))
	return err
}

// writeReply answers a call with success, or with a refusal that libvirt shows to its client.
func writeReply(w io.Writer, call header, refusal error) error {
	call.Type = typeReply
	if refusal == nil {
		return writeMessage(w, call, nil)
	}
	const (
		codeResourceBusy = 87 // VIR_ERR_RESOURCE_BUSY
		fromLocking      = 42 // VIR_FROM_LOCKING
		present          = 1
		levelError       = 2
		unusedFields     = 7
	)
	call.Status = statusError
	body := appendNumbers(nil, codeResourceBusy, fromLocking, present)
	body = appendString(body, "virtlvm: "+refusal.Error())
	body = appendNumbers(body, levelError)
	return writeMessage(w, call, appendNumbers(body, make([]uint32, unusedFields)...))
}

func appendNumbers(b []byte, numbers ...uint32) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return b
}

func appendString(b []byte, s string) []byte {
	b = appendNumbers(b, uint32(len(s))) //nolint:gosec // see writeMessage
	b = append(b, s...)
	return append(b, make([]byte, padding(len(s)))...)
}

func padding(length int) int { return (4 - length%4) % 4 }

// decoder reads the arguments of a call. After an error, it returns zero values.
type decoder struct {
	data *bytes.Buffer
	err  error
}

func (d *decoder) next(n int) []byte {
	if n < 0 || n > d.data.Len() {
		d.err = errors.New("the lock driver has sent a truncated call")
		return nil
	}
	return d.data.Next(n)
}

func (d *decoder) number() uint32 {
	b := d.next(4)
	if d.err != nil {
		return 0
	}
	return binary.BigEndian.Uint32(b)
}

func (d *decoder) text() string {
	s := string(d.next(int(d.number())))
	d.next(padding(len(s)))
	return s
}

func decodeGuest(body []byte) (guest Guest, domainID uint32, _ error) {
	d := decoder{data: bytes.NewBuffer(body)}
	var id uuid.UUID
	copy(id[:], d.next(len(id)))
	name := d.text()
	domainID = d.number()
	pid := d.number()
	if d.err != nil {
		return Guest{}, 0, d.err
	}
	return Guest{Name: name, UUID: id.String(), PID: int(pid)}, domainID, nil
}

func decodeImage(body []byte) (Image, error) {
	d := decoder{data: bytes.NewBuffer(body)}
	lockspace := d.text()
	name := d.text()
	image := Image{Shared: d.number()&flagShared != 0}
	if lockspace == "" {
		image.Path = name
	}
	return image, d.err
}
