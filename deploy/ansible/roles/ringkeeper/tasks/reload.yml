---
# Reloads a running server whose zoo.cfg has changed, and sets ringkeeper_needs_restart unless that has applied everything.

# An interrupted run may have written the file, or have reloaded the server without restarting it.
- name: Check whether zoo.cfg is older than the start, or than the last reload that applied all of it
  ansible.builtin.shell:
    cmd: >-
      test "$(stat --format %Z {{ ringkeeper_config_file }})" -le "$(date +%s --date '{{ ringkeeper_started.stdout }}')" ||
      test -n "$(find {{ ringkeeper_reload_marker }} -newermc {{ ringkeeper_config_file }})"
  register: ringkeeper_applied
  changed_when: false
  failed_when: false
  check_mode: false

- name: Apply zoo.cfg
  when: ringkeeper_applied.rc != 0 or ringkeeper_written_config is changed
  block:
    - name: Reload the server
      ansible.builtin.systemd:
        name: ringkeeper
        state: reloaded

    # The retries keep a busy server, or an election, from causing a restart.
    - name: Read the settings that await a restart
      ringkeeper_health:
        id: "{{ ringkeeper_id | string }}"
        config: "{{ ringkeeper_config }}"
      register: ringkeeper_reloaded
      until: ringkeeper_reloaded.awaiting_restart | default(none) is not none or ringkeeper_reloaded.attempts | default(0) >= 3
      retries: 4
      delay: 2
      when: not ansible_check_mode

    # There is no list in check mode, from a release before 0.7.0, or from a server that does not serve at its new address.
    - name: Note whether a setting needs a restart
      ansible.builtin.set_fact:
        ringkeeper_needs_restart: "{{ ringkeeper_reloaded.awaiting_restart | default(none) != [] }}"

    - name: Record that the reload has applied everything
      ansible.builtin.file:
        path: "{{ ringkeeper_reload_marker }}"
        state: touch
        mode: "0644"
      when: not ringkeeper_needs_restart
