<domain>
  <!-- OpenStack, with an overlay on the image cache and a config drive -->
  {{template "nova" .}}
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/><smbios mode='sysinfo'/></os>
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='qcow2' cache='none'/><source file=''/><target dev='vda' bus='virtio'/></disk>
    <disk type='file' device='cdrom'>
      <driver name='qemu' type='raw' cache='none'/><source file='medium'/><target dev='hda' bus='ide'/><readonly/>
    </disk>
    {{template "nova-devices" .}}
  </devices>
</domain>
