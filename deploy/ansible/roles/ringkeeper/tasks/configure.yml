---
# Configures and checks an installed server, and starts, reloads or restarts it if necessary.

- name: Create the directories
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: ringkeeper
    group: ringkeeper
    mode: "0750"
  loop: "{{ ringkeeper_directories }}"

- name: Create the directory for the unit's drop-in
  ansible.builtin.file:
    path: "{{ ringkeeper_drop_in | dirname }}"
    state: directory
    mode: "0755"

- name: Let the server write to the directories
  ansible.builtin.copy:
    content: |
      [Unit]
      RequiresMountsFor={{ ringkeeper_directories | join(' ') }}
      [Service]
      ReadWritePaths={{ ringkeeper_directories | join(' ') }}
    dest: "{{ ringkeeper_drop_in }}"
    mode: "0644"
  register: ringkeeper_written_drop_in

- name: Give a stopped server its certificates and other files
  ansible.builtin.copy:
    src: "{{ ringkeeper_uploads }}/{{ item }}"
    remote_src: true
    dest: "{{ ringkeeper_config_file | dirname }}/{{ item }}"
    owner: root
    group: ringkeeper
    mode: "0640"
  loop: "{{ ringkeeper_files | list }}"
  diff: false
  when: not ringkeeper_waiting and not ansible_check_mode

- name: Write the ID of a new server
  ansible.builtin.copy:
    content: "{{ ringkeeper_id }}\n"
    dest: "{{ ringkeeper_all_settings.dataDir }}/myid"
    owner: ringkeeper
    group: ringkeeper
    mode: "0644"
    force: false

# With reconfigEnabled, a reload ignores the server.N entries, although a server's own decides whether a start opens that port.
- name: Record that the plaintext port needs a restart
  ansible.builtin.file:
    path: "{{ ringkeeper_restart_marker }}"
    state: touch
    mode: "0644"
  register: ringkeeper_marked
  when: ringkeeper_waiting and ringkeeper_comparison.changes_plaintext_port

- name: Write the configuration, if it is valid and agrees with the server's ID
  ansible.builtin.template:
    src: zoo.cfg.j2
    dest: "{{ ringkeeper_config_file }}"
    owner: root
    group: ringkeeper
    mode: "0640"
    validate: ringkeeper config --check --id {{ ringkeeper_id }} %s
    backup: true
  register: ringkeeper_written_config
  # It has secrets. compare.yml shows the other changes.
  diff: false

# Not a handler: this also finds a restart that an interrupted run has left undone. The directories show removed drop-ins.
- name: Check whether the server runs the installed program and unit
  ansible.builtin.shell:
    cmd: |
      set -o pipefail
      show() { TZ=UTC systemctl show --value --property "$1" ringkeeper; }
      test "$(show ActiveState)" = active || exit 1
      test "$(readlink "/proc/$(show MainPID)/exe")" = /usr/bin/ringkeeper || exit 1
      started=$(show ExecMainStartTimestamp)
      for file in $(show FragmentPath) /{etc,run}/systemd/system/ringkeeper.service.d{,/*.conf} \
          $(show EnvironmentFiles | cut -d ' ' -f 1) {{ ringkeeper_restart_marker }}; do
          test ! -e "$file" || test "$(stat --dereference --format %Z "$file")" -le "$(date +%s --date "$started")" || exit 1
      done
      echo "$started"
    executable: /bin/bash
  register: ringkeeper_started
  changed_when: false
  failed_when: false
  check_mode: false

- name: Note whether the program or the unit needs a restart
  ansible.builtin.set_fact:
    ringkeeper_needs_restart: >-
      {{ ringkeeper_started.rc != 0 or ringkeeper_written_drop_in is changed or ringkeeper_marked is changed
      or (ansible_check_mode and (ringkeeper_copied is changed or ringkeeper_installed.rc != 0)) }}

- name: Try a reload first
  ansible.builtin.import_tasks: reload.yml
  when: not ringkeeper_needs_restart

- name: Check the host before a start
  ansible.builtin.command: runuser -u ringkeeper -- ringkeeper doctor {{ ringkeeper_config_file }}
  changed_when: false
  when: not ringkeeper_waiting

- name: Enable the server
  ansible.builtin.systemd:
    name: ringkeeper
    enabled: true

- name: Start or restart the server
  ansible.builtin.systemd:
    name: ringkeeper
    daemon_reload: true
    state: restarted
  when: ringkeeper_needs_restart
