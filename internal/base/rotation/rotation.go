// Package rotation bounds the work of a periodic pass that every host makes for every guest or volume of the cluster.
package rotation

import "hash/crc32"

// Guests is the number of guests up to which each pass examines all.
const Guests = 1000

// IsDue reports whether the pass with a number examines an item. Of a total, a pass takes about perPass items, and each item has its
// turn once in total/perPass consecutive passes, rounded up.
func IsDue(key string, total, perPass, pass int) bool {
	shares := max(1, (total+perPass-1)/perPass)
	return int(crc32.ChecksumIEEE([]byte(key)))%shares == pass%shares
}
