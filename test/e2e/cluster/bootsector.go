package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

const (
	sectorSize = 512
	// counterOffset is where a guest with BootSector writes its counter on its disk.
	counterOffset = sectorSize
	counterMagic  = "VIRTLVM1"
	// ringOffset and ringSize, in sectors, are where it writes each of its newest counters.
	ringOffset = 1024
	ringSize   = 1024
)

// bootable pads 8086 code to a disk sector that a BIOS boots.
func bootable(code []byte) []byte {
	sector := make([]byte, sectorSize)
	copy(sector, code)
	binary.LittleEndian.PutUint16(sector[sectorSize-2:], 0xaa55)
	return sector
}

// IdleBootSector is a guest system that halts: cli, hlt, and a jump back.
func IdleBootSector() []byte { return bootable([]byte{0xfa, 0xf4, 0xeb, 0xfd}) }

// ResponsiveBootSector is a guest system for Q35 that powers off at the power button. A key switches its display to 640 by 480 pixels.
func ResponsiveBootSector() []byte {
	return bootable([]byte{
		0xfb,             // sti
		0xba, 0x02, 0x06, // mov dx, 0x602 ; ACPI's register that enables events
		0xb8, 0x00, 0x01, // mov ax, 0x100 ; the power button
		0xef,       // out dx, ax
		0xf4,       // next: hlt
		0xb4, 0x01, // mov ah, 1
		0xcd, 0x16, // int 0x16 ; is there a key?
		0x74, 0x09, // jz power
		0xb4, 0x00, // mov ah, 0
		0xcd, 0x16, // int 0x16 ; take it
		0xb8, 0x12, 0x00, // mov ax, 0x12
		0xcd, 0x10, // int 0x10 ; set the video mode
		0xba, 0x00, 0x06, // power: mov dx, 0x600 ; the status of events
		0xed,             // in ax, dx
		0xf6, 0xc4, 0x01, // test ah, 1
		0x74, 0xe7, // jz next
		0xb2, 0x04, // mov dl, 4 ; the control register
		0xb8, 0x00, 0x20, // mov ax, 0x2000 ; soft off
		0xef, // out dx, ax
		0xf4, // hlt
	})
}

// BootSector is a whole guest system. About 18 times a second, at each tick of the PC's
// timer, it adds one to a counter, writes it to 128 pages of memory for a live migration to carry,
// and to two sectors of its disk: the newest in the second one, and each in its own of the ringSize
// sectors from ringOffset on, which are the proof that no write was lost. The counter goes on from
// what the disk holds, so it never gets smaller; beside it is what it was when the guest began.
func BootSector() []byte {
	return bootable([]byte{
		0xfa,       //             cli
		0x31, 0xc0, //             xor ax, ax
		0x8e, 0xd8, //             mov ds, ax
		0x8e, 0xd0, //             mov ss, ax
		0xbc, 0x00, 0x7c, //       mov sp, 0x7c00
		0xfb,       //             sti
		0xb4, 0x42, //             mov ah, 0x42           ; extended read
		0xe8, 0x5d, 0x00, //       call disk
		0x66, 0xc7, 0x06, 0x00, 0x7e, 'V', 'I', 'R', 'T', // mov dword [0x7e00], magic
		0x66, 0xc7, 0x06, 0x04, 0x7e, 'L', 'V', 'M', '1', // mov dword [0x7e04], magic
		0x66, 0xa1, 0x08, 0x7e, //         mov eax, [0x7e08]
		0x66, 0xa3, 0x0c, 0x7e, //         mov [0x7e0c], eax
		0xf4,                         // next: hlt
		0x66, 0xff, 0x06, 0x08, 0x7e, //   inc dword [0x7e08]
		0x66, 0xa1, 0x08, 0x7e, //         mov eax, [0x7e08]
		0xbb, 0x00, 0x10, //               mov bx, 0x1000   ; pages from 0x10000 to 0x8ffff
		0x8e, 0xc3, //               page: mov es, bx
		0x26, 0x66, 0xa3, 0x00, 0x00, //   mov es:[0], eax
		0x81, 0xc3, 0x00, 0x01, //         add bx, 0x100
		0x81, 0xfb, 0x00, 0x90, //         cmp bx, 0x9000
		0x72, 0xef, //                     jb page
		0x66, 0x25, 0xff, 0x03, 0x00, 0x00, //       and eax, 1023
		0x66, 0x05, 0x00, 0x04, 0x00, 0x00, //       add eax, 1024
		0x66, 0xa3, 0x7f, 0x7c, //         mov [sector], eax
		0xb4, 0x43, //                     mov ah, 0x43     ; extended write
		0xe8, 0x10, 0x00, //               call disk
		0x66, 0xc7, 0x06, 0x7f, 0x7c, 1, 0, 0, 0, // mov dword [sector], 1
		0xb4, 0x43, //                     mov ah, 0x43
		0xe8, 0x02, 0x00, //               call disk
		0xeb, 0xbd, //                     jmp next
		0xb0, 0x00, //               disk: mov al, 0
		0xb2, 0x80, //                     mov dl, 0x80     ; first hard disk
		0xbe, 0x77, 0x7c, //               mov si, packet
		0xcd, 0x13, //                     int 0x13
		0xc3, //                           ret
		// packet: its size, one sector, buffer at 0000:7e00, and the disk's sector
		0x10, 0, 1, 0, 0x00, 0x7e, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0,
	})
}

// calmBootSector is BootSector with one round per second. Under emulation, a guest with BootSector takes up to half of
// its host's processor, so only scenarios that copy a busy disk use that one.
func calmBootSector() []byte {
	const next, jump, end, hlt, jmp = 0x2a, 0x6b, 0x87, 0xf4, 0xeb // offsets in BootSector, and opcodes
	sector := BootSector()
	pause := append(bytes.Repeat([]byte{hlt}, 17), jmp)
	copy(sector[end:], append(pause, byte(next-(end+len(pause)+1))))
	sector[jump+1] = end - (jump + 2)
	return sector
}

// parseCounter reads the counter from a guest disk's second sector.
func parseCounter(sector []byte) (uint32, error) {
	if len(sector) < 12 || string(sector[:8]) != counterMagic {
		return 0, errors.New("the guest has not written its counter yet")
	}
	return binary.LittleEndian.Uint32(sector[8:12]), nil
}

// parseRing checks a ring of counters against what the second sector has said before it was read: the
// newest counter, and the one that the guest began with. Each counter since then must be there, or
// the one that the running guest has written over it meanwhile.
func parseRing(ring []uint32, newest, began uint32) error {
	if len(ring) != ringSize {
		return fmt.Errorf("a ring of %d sectors, not %d", len(ring), ringSize)
	}
	for n := newest; n > began && newest-n < ringSize; n-- {
		if there := ring[n%ringSize]; there != n && there != n+ringSize {
			return fmt.Errorf("of what the guest has written since %d, up to %d, write %d is lost: %d is in its place", began, newest, n, there)
		}
	}
	return nil
}
