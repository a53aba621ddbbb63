package parse

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// check parses lists of inputs that are separated by "|".
func check[T any](t *testing.T, parse func(string) (T, error), valid map[string]T, invalid string) {
	t.Helper()
	for inputs, want := range valid {
		for input := range strings.SplitSeq(inputs, "|") {
			got, err := parse(input)
			require.NoError(t, err, input)
			assert.Equal(t, want, got, input)
		}
	}
	for input := range strings.SplitSeq(invalid, "|") {
		_, err := parse(input)
		assert.Error(t, err, input)
	}
}

func TestSize(t *testing.T) {
	check(t, Size, map[string]Amount{
		"1G|1g|1.G|1Gi|1GiB|1.00 GiB|1.000 gib| 1\u00a0GiB\n|1048576 KiB|1073741824B|1073741824 bytes": {Bytes: 1 << 30},
		"<1.50g|1,50g|<1,50 GiB|1.50 GiB (384 extents)":                                                {Bytes: 3 << 29},
		"2048s|2048S|2048 Se":         {Bytes: 1 << 20},
		".5T|0,500T":                  {Bytes: 1 << 39},
		"010k":                        {Bytes: 10 << 10},
		"1E":                          {Bytes: 1 << 60},
		"1.1G":                        {Bytes: 1181116416},
		"1.00 GiB (1073742336 bytes)": {Bytes: 1<<30 + 512},
		"5GB|5 gb|5000MB":             {Bytes: 5e9, Decimal: true},
		"500|500.0":                   {Bytes: 500, Unitless: true},
		"+1G|+ 1G|+<1.00g":            {Bytes: 1 << 30, Sign: 1},
		"-1G":                         {Bytes: 1 << 30, Sign: -1},
	}, "|G|0|0.00g|0.3|1,024M|1,000,000|1 000|1.2.3G|1e9|0x10|NaN|4E|99999999999999999999|20X|1Gbit|100%FREE|--1G")
}

func TestRate(t *testing.T) {
	check(t, Rate, map[string]int64{"200|200M|200.00 MiB/s|200.5|0xc8": 200, "1GiB/s": 1024, "100MB/s": 95, "0": 0}, "|fast|-1|-1G|500k|0.5|1Gbit/s")
}

func TestDuration(t *testing.T) {
	check(t, Duration, map[string]time.Duration{
		"2m|2 min|2 Minutes|120|120000 ms|0:02:00": 2 * time.Minute,
		"1h30m|1h 30min|1,5h|1 hour, 30 minutes":   90 * time.Minute,
		"7d|1w|6d24h|7 days":                       168 * time.Hour,
		"<1ms|1000us":                              time.Millisecond,
	}, "|soon|d|1M|1 month|1h30|1:30|9999999w|-7d")
}

func strict(parse func(string) (string, bool)) func(string) (string, error) {
	return func(s string) (string, error) {
		if result, ok := parse(s); ok {
			return result, nil
		}
		return "", fmt.Errorf("invalid: %q", s)
	}
}

func TestNames(t *testing.T) {
	check(t, strict(Volume), map[string]string{
		"v-g/l-v|  v-g/l-v |/dev/v-g/l-v|/dev//v-g/l-v|/dev/mapper/v--g-l--v|/dev/disk/by-id/dm-name-v--g-l--v": "v-g/l-v",
	}, "|vg|vg/|/lv|a/b/c|/tmp/x|/dev/dm-1|/dev/block/253:1|/dev/mapper/control|/dev/mapper/vg-lv-real|/dev/mapper/vg-lv-part1")
	check(t, VG, map[string]string{"vg|  vg|vg/|/dev/vg|/dev/vg/": "vg"}, " |/dev/|vg/lv")
	check(t, strict(UUID), map[string]string{
		"5F0C7B8E-3F0E-4A52-9C0B-2F6D1A7E9B41|5f0c7b8e3f0e4a529c0b2f6d1a7e9b41\n": "5f0c7b8e-3f0e-4a52-9c0b-2f6d1a7e9b41",
	}, "|vm1|5f0c7b8e")
}

func TestHost(t *testing.T) {
	members := []Member{
		{Name: "kvm-b", ID: 2, Address: "192.0.2.7"},
		{Name: "kvm-c.east.example", ID: 3, Address: "2001:db8::3"},
		{Name: "kvm-c.west.example", ID: 192},
		{Name: "192"},
	}
	check(t, func(s string) (string, error) {
		ref, err := Host(s)
		return strings.Join(ref.Match(members), " "), err
	}, map[string]string{
		"kvm-b|KVM-B|kvm-b.example.com.|root@kvm-b|kvm-b:22|ssh://op@kvm-b:22|192.0.2.7":          "kvm-b",
		"qemu+ssh://root@kvm-b/system?no_tty=1|qemu+tls://kvm-b:16514/system|qemu://kvm-b/system": "kvm-b",
		"2|host_id 2|kvm-b (host_id 2)|kvm-b (this)|kvm-b(ex)|kvm-b(sh,fail,free in 3s)":          "kvm-b",
		"kvm-c.east|2001:db8::3|[2001:db8::3]|qemu+tcp://[2001:db8::3]/system":                    "kvm-c.east.example",
		"kvm-c": "kvm-c.east.example kvm-c.west.example",
		"192":   "192",
		"kvm|kvm-bb|kvm-c.north.example|192.0.2.8|0|9": "",
	}, "|-x|a b|http://kvm-b|qemu+ssh://op:secret@kvm-b/system|qemu+ssh://-x/system")
}
