package api

import "fmt"

// FormatSize formats a number of bytes for a message, such as "1.50 GiB".
func FormatSize(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	value, prefix := float64(n), 0
	for ; value >= 1024; prefix++ {
		value /= 1024
	}
	return fmt.Sprintf("%.2f %ciB", value, " KMGTPE"[prefix])
}
