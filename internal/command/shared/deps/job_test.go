package deps

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLastMessage(t *testing.T) {
	for _, tt := range []struct{ out, err, want string }{
		{"", "", ""},
		{"    (0.00/100%)\r    (1.00/100%)\r", "qemu-img: warning\nqemu-img: error while writing at byte 7: No space left on device\n", "qemu-img: error while writing at byte 7: No space left on device"},
		{"    (100.00/100%)\r\n    (3.00/100%)\r\nContent mismatch at offset 512!\n    (100.00/100%)\r\n", "", "Content mismatch at offset 512!"},
		{"", "\n \n", ""},
		{"    (100.00/100%)\r\nImages are identical.\nphase 512 copying vdb\n", "", "Images are identical."},
	} {
		assert.Equal(t, tt.want, lastMessage(tt.out, tt.err))
	}
}
