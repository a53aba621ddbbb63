package timezone

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestResolve(t *testing.T) {
	for _, test := range [][3]string{
		{"CET", "Europe/Berlin", "Europe/Berlin"},
		{"cest", "Europe/Berlin", "Europe/Berlin"},
		{"CET", "UTC", "Europe/Brussels"},
		{"UTC", "Europe/Berlin", "UTC"},
		{"IST", "Asia/Kolkata", "Asia/Kolkata"},
		{"IST", "UTC", "IST"},
		{"-03", "America/Sao_Paulo", "America/Sao_Paulo"},
		{"Asia/Tokyo", "UTC", "Asia/Tokyo"},
		{"", "UTC", ""},
	} {
		assert.Equal(t, test[2], Resolve(test[0], test[1], time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)), test)
	}
}
