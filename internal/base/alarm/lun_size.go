package alarm

// LUNShort is the alarm of a host that has missed the growth of a LUN.
var LUNShort = declare(Type{
	Key: "problem/{host}/LUN-sizes", Cause: "lun-too-small", Severity: critical,
	Title: "{host} sees an old size of LUN {name} of volume group {vg}, so guests may fail to start and thin volumes to grow",
})
