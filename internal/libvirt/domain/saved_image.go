package domain

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
)

// The header of a save image, from libvirt's src/qemu/qemu_saveimage.h. The XML follows it, terminated by a zero byte.
const (
	saveMagic      = "LibvirtQemudSave"
	saveHeaderSize = 92
	saveDataLength = 20 // offset
	maxSaveData    = 16 << 20
)

// SavedConfig returns the configuration with which a guest resumes from its managed-save image. It can have disks that
// the definition lacks. It is nil if there is no image that libvirt could resume from.
func (d *Domain) SavedConfig() *Domain {
	f, err := os.Open(d.savedImage)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	saved, err := Parse(SavedXML(f))
	if err != nil {
		return nil
	}
	saved.Name, saved.Saved = d.Name, true
	return saved
}

// SavedXML returns the XML in a complete save image, or nil for any other file.
func SavedXML(f io.Reader) []byte {
	header := make([]byte, saveHeaderSize)
	if _, err := io.ReadFull(f, header); err != nil || !bytes.HasPrefix(header, []byte(saveMagic)) {
		return nil
	}
	//nolint:errcheck // Parse detects a short read
	data, _ := io.ReadAll(io.LimitReader(f, min(maxSaveData, int64(binary.NativeEndian.Uint32(header[saveDataLength:])))))
	doc, _, _ := bytes.Cut(data, []byte{0})
	return doc
}
