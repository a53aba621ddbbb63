package selftest

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
)

const (
	sectorSize = 512
	diskSize   = 64 << 20
	// span is the part of the disk over which the guest spreads its first 65,536 writes.
	span = 32 << 20
)

// bootImage returns a raw image whose boot sector is the guest's whole operating system. At each tick of the timer, about
// 18 times a second, it writes the next number to sectorOf(number), and repeats a write that fails.
func bootImage() []byte {
	image := make([]byte, 1<<20)
	copy(image, []byte{
		0xfa,       //                            cli
		0x31, 0xc0, //                            xor ax, ax
		0x8e, 0xd8, //                            mov ds, ax
		0x8e, 0xd0, //                            mov ss, ax
		0xbc, 0x00, 0x7c, //                      mov sp, 0x7c00
		0xfb,                         //          sti
		0x66, 0xff, 0x06, 0x00, 0x7d, //    next: inc dword [number]   ; at 0x7d00, and initially 0
		0xf4,                   //         again: hlt
		0x66, 0xa1, 0x00, 0x7d, //                mov eax, [number]
		0x66, 0xa3, 0x00, 0x7e, //                mov [buffer], eax    ; at 0x7e00
		0xc1, 0xc0, 0x07, //                      rol ax, 7
		0x66, 0xa3, 0x3c, 0x7c, //                mov [packet+8], eax
		0xc6, 0x06, 0x36, 0x7c, 0x01, //          mov byte [packet+2], 1   ; a failure clears the count
		0xb8, 0x00, 0x43, //                      mov ax, 0x4300       ; extended write
		0xb2, 0x80, //                            mov dl, 0x80         ; first hard disk
		0xbe, 0x34, 0x7c, //                      mov si, packet
		0xcd, 0x13, //                            int 0x13
		0x72, 0xdf, //                            jc again
		0xeb, 0xd8, //                            jmp next
		0,
		0x10, 0, 1, 0, 0x00, 0x7e, 0, 0, // packet: its size, one sector, the buffer; the disk's sector follows
	})
	binary.LittleEndian.PutUint16(image[sectorSize-2:], 0xaa55)
	return image
}

// sectorOf returns the sector of a write. Consecutive writes go to different clusters, so that the image soon grows.
func sectorOf(n uint32) uint32 { return n&^0xffff | uint32(bits.RotateLeft16(uint16(n&0xffff), 7)) }

// countWrites returns the number of writes on a raw copy of the disk. The guest begins a write only when the previous one
// is complete, so a gap means that one was lost.
func countWrites(disk io.Reader) (count int, _ error) {
	var found []uint32 // by sector
	for chunk := make([]byte, 1<<20); len(found) < diskSize/sectorSize; {
		if _, err := io.ReadFull(disk, chunk); err != nil {
			return 0, fmt.Errorf("cannot read the copy of the disk: %w", err)
		}
		for at := 0; at < len(chunk); at += sectorSize {
			found = append(found, binary.LittleEndian.Uint32(chunk[at:]))
		}
	}
	for n := uint32(1); n < diskSize/sectorSize; n++ {
		there := found[sectorOf(n)]
		switch {
		case there == n && int(n) == count+1:
			count++
		case there == n:
			return count, fmt.Errorf("write %d of the guest is lost, although write %d is on the disk", count+1, n)
		case there != 0:
			return count, fmt.Errorf("sector %d contains data that the guest has not written there", sectorOf(n))
		}
	}
	return count, nil
}
