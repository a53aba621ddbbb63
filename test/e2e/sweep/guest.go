package sweep

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// A disk has 128 blocks, each in a qcow2 cluster of its own. Write number N fills the first sector of block N with that
// number, and then that of newestBlock. It thus both allocates and overwrites.
const (
	blockSize   = 64 << 10
	sectorSize  = 512
	newestBlock = 1
	lastPreset  = 15   // the writes up to this one are on a new disk; see prelude.sh
	readRequest = 0x80 // plus the block
)

// bootSector is a guest that takes one-byte requests on its serial port. It answers a write with its number, and a read
// with readRequest plus the block's first byte. SeaBIOS does not negotiate VIRTIO_BLK_F_FLUSH, so QEMU flushes each write
// before it completes it.
func bootSector() []byte {
	sector := make([]byte, sectorSize)
	copy(sector, []byte{
		0xfa,       // cli
		0x31, 0xc0, // xor ax, ax
		0x8e, 0xd8, // mov ds, ax
		0x8e, 0xc0, // mov es, ax
		0x8e, 0xd0, // mov ss, ax
		0xbc, 0x00, 0x7c, // mov sp, 0x7c00
		0xfc,             // cld
		0xba, 0xf9, 0x03, // mov dx, 0x3f9
		0xb0, 0x01, // mov al, 0x1
		0xee,       // out dx, al
		0xe4, 0x21, // in al, 0x21
		0x24, 0xef, // and al, 0xef
		0xe6, 0x21, // out 0x21, al
		0xfb,             // idle: sti
		0xf4,             // hlt
		0xfa,             // next: cli
		0xba, 0xfd, 0x03, // mov dx, 0x3fd
		0xec,       // in al, dx
		0xa8, 0x01, // test al, 0x1
		0x74, 0xf5, // je idle
		0xb2, 0xf8, // mov dl, 0xf8
		0xec,       // in al, dx
		0x84, 0xc0, // test al, al
		0x78, 0x1f, // js read
		0xbf, 0x00, 0x7e, // mov di, 0x7e00
		0xb9, 0x00, 0x02, // mov cx, 0x200
		0xf3, 0xaa, // rep stos es:[di], al
		0xb7, 0x43, // mov bh, 0x43
		0xe8, 0x21, 0x00, // call disk
		0x72, 0xe1, // jb next
		0xb0, 0x01, // mov al, 0x1
		0xe8, 0x1a, 0x00, // call disk
		0x72, 0xda, // jb next
		0xa0, 0x00, 0x7e, // mov al, ds:0x7e00
		0xba, 0xf8, 0x03, // reply: mov dx, 0x3f8
		0xee,       // out dx, al
		0xeb, 0xd1, // jmp next
		0xb7, 0x42, // read: mov bh, 0x42
		0xe8, 0x0a, 0x00, // call disk
		0xb0, 0x80, // mov al, 0x80
		0x72, 0xf1, // jb reply
		0x0a, 0x06, 0x00, 0x7e, // or al, ds:0x7e00
		0xeb, 0xeb, // jmp reply
		0x83, 0xe0, 0x7f, // disk: and ax, 0x7f
		0xc1, 0xe0, 0x07, // shl ax, 0x7
		0xbe, 0x00, 0x7d, // mov si, 0x7d00
		0x89, 0x44, 0x08, // mov [si+0x8], ax
		0xc6, 0x44, 0x02, 0x01, // mov [si+0x2], 0x1
		0x88, 0xfc, // mov ah, bh
		0xb0, 0x00, // mov al, 0x0
		0xb2, 0x80, // mov dl, 0x80
		0xcd, 0x13, // int 0x13
		0xc3, // ret
	})
	copy(sector[0x100:], []byte{0x10, 0, 1, 0, 0x00, 0x7e}) // the BIOS's disk address packet: one sector at 0x7e00
	copy(sector[sectorSize-2:], []byte{0x55, 0xaa})
	return sector
}

// exchange sends requests to the serial port of a guest, and returns as many answers. It skips those that are not expected,
// because they belong to a request that has timed out.
func exchange(socket string, timeout time.Duration, requests []byte, expected func(byte) bool) (answers []byte, _ error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	if _, err := conn.Write(requests); err != nil {
		return nil, err
	}
	for len(answers) < len(requests) {
		var answer [1]byte
		if _, err := io.ReadFull(conn, answer[:]); err != nil {
			return nil, fmt.Errorf("the guest does not answer: %w", err)
		}
		if expected(answer[0]) {
			answers = append(answers, answer[0])
		}
	}
	return answers, nil
}

// ledger records the writes of a guest.
type ledger struct {
	requested byte   // the last number in use
	flushed   []byte // the writes that the guest has confirmed, in order
}

func newLedger() ledger {
	l := ledger{requested: lastPreset}
	for n := byte(newestBlock + 1); n <= lastPreset; n++ {
		l.flushed = append(l.flushed, n)
	}
	return l
}

// write has the guest make its next write. After an error, that may or may not reach the disk.
func (l *ledger) write(socket string, timeout time.Duration) error {
	if l.requested+1 == readRequest {
		return fmt.Errorf("the disk is full after %d writes", l.requested)
	}
	l.requested++
	_, err := exchange(socket, timeout, []byte{l.requested}, func(answer byte) bool { return answer == l.requested })
	if err == nil {
		l.flushed = append(l.flushed, l.requested)
	}
	return err
}

// read has the guest read the first byte of each block in use.
func (l *ledger) read(socket string) ([]byte, error) {
	var requests []byte
	for n := range l.requested + 1 {
		requests = append(requests, readRequest|n)
	}
	blocks, err := exchange(socket, patience, requests, func(answer byte) bool { return answer >= readRequest })
	for n := range blocks {
		blocks[n] -= readRequest
	}
	return blocks, err
}

func (l *ledger) newest() byte {
	if len(l.flushed) == 0 {
		return 0
	}
	return l.flushed[len(l.flushed)-1]
}

// newestIsIn reports whether an image of any format contains the last flushed write.
func (l *ledger) newestIsIn(image []byte) bool {
	return bytes.Count(image, bytes.Repeat([]byte{l.newest()}, sectorSize)) >= 2 // its own block, and newestBlock
}

// check compares the first bytes of the blocks with the flushed writes. It reports each lost write only once.
func (l *ledger) check(blocks []byte) error {
	var lost []byte
	for _, n := range l.flushed {
		if blocks[n] != n {
			lost = append(lost, n)
		}
	}
	l.flushed = slices.DeleteFunc(l.flushed, func(n byte) bool { return blocks[n] != n })
	if len(lost) > 0 {
		return fmt.Errorf("the flushed writes %v are lost", lost)
	}
	if blocks[newestBlock] < l.newest() {
		return fmt.Errorf("the flushed write %d is lost: block %d still has write %d", l.newest(), newestBlock, blocks[newestBlock])
	}
	return nil
}
