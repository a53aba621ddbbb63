<domain>
  <!-- guest create before 0.2.0: a VNC port, and no I/O thread -->
  {{template "virtlvm"}}
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='qcow2' cache='none' discard='unmap'/><source dev=''/><target dev='vda' bus='virtio'/><boot order='1'/>
    </disk>
    <graphics type='vnc' autoport='yes' listen='127.0.0.1'/>
    {{template "virtlvm-devices" .}}
  </devices>
</domain>
