package parse

import (
	"bytes"
	"encoding/binary"
	"errors"
	"unicode/utf16"
)

// Text converts a file as editors save it to UTF-8 with LF line endings and no byte order mark.
func Text(data []byte) ([]byte, error) {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(data) < 2 || order.Uint16(data) != '\uFEFF' {
			continue
		}
		units := make([]uint16, (len(data)+1)/2)
		if _, err := binary.Decode(data, order, units); err != nil {
			return nil, errors.New("the file is not valid UTF-16; save it as UTF-8")
		}
		data = []byte(string(utf16.Decode(units)))
	}
	if bytes.IndexByte(data, 0) >= 0 {
		return nil, errors.New("the file contains NUL bytes; save it as UTF-8 text")
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	// Concatenated files have a byte order mark at the start of each part.
	data = bytes.ReplaceAll(data, []byte("\n\uFEFF"), []byte("\n"))
	return bytes.TrimLeft(data, "\uFEFF"), nil
}
