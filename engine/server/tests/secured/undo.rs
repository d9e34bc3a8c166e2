//! The guide's restore of one application, with only the variables of the security guide.

use super::{Secured, expect};

const GUIDE: &str = include_str!("../../../../docs/guides/backup-and-recovery.md");

#[test]
fn the_guides_two_commands_undo_a_deletion() {
    let secured = Secured::prepare(1, false).start();
    for line in ["members finalize", "cli create /app", "cli create /app/config good", "cli deleteall /app"] {
        expect(&mut secured.exported(line), 0, "");
    }
    let section = GUIDE.split("\n## ").find(|section| section.starts_with("Restore one application\n")).unwrap();
    let admin = secured.ensemble[0].admin().to_string();
    let commands = section.split("```sh").skip(1).map(|block| {
        let line = block.split("```").next().unwrap().trim().strip_prefix("ringkeeper ").unwrap();
        line.replace("zk1:8080", &admin).replace("\"$path\"", "/app")
    });
    let [list, restore] = &commands.collect::<Vec<_>>()[..] else { panic!("{section}") };
    let listed = expect(&mut secured.exported(list), 0, "deleted /app count=2");
    let zxid = listed.split_once("to_zxid=").unwrap().1.lines().next().unwrap();
    expect(&mut secured.exported(&(restore.replace("\"$zxid\"", zxid) + " --yes")), 0, "2 recreated");
    expect(&mut secured.exported("cli get /app/config"), 0, "good");
}
