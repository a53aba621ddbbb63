package api

import (
	"fmt"
	"time"
)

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

// FormatAge formats a duration in its largest unit, such as "40s", "12m", "47h" or "3d".
func FormatAge(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", max(d, 0)/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/day)
}
