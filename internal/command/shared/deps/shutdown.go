package deps

// CheckShutdownTimeout validates the time that a guest is given to shut down.
func CheckShutdownTimeout(seconds int64) error {
	if seconds < 0 || seconds > 24*60*60 {
		return BadRequest("invalid shutdown timeout of %d seconds; specify at most 24 hours", seconds)
	}
	return nil
}
