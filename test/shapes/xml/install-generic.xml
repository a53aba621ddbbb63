<domain>
  <!-- virt-install for an unknown operating system, with its installation medium still inserted -->
  <memory unit='MiB'>64</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/><boot dev='cdrom'/></os>
  <features><acpi/><apic/></features>
  <clock offset='utc'>{{template "timers"}}</clock>
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file=''/><target dev='hda' bus='ide'/></disk>
    <disk type='file' device='cdrom'><driver name='qemu' type='raw'/><source file='medium'/><target dev='hdb' bus='ide'/><readonly/></disk>
    {{template "ich9-usb"}}
    {{template "nat" "e1000"}}
    <console type='pty'/>
    <graphics type='vnc' port='-1'/>
    <video><model type='vga'/></video>
  </devices>
</domain>
