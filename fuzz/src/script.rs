//! Input format of all targets: a byte of options, then steps. A step is a byte that selects the action, and its data.
//!
//! Steps have a separator instead of a length, so that a mutation that inserts or deletes bytes changes only one step.

const SEPARATOR: [u8; 3] = [0xFA, 0xCE, 0xF5];
/// Maximum number of steps, which bounds the time per input.
const MAX_STEPS: usize = 48;

/// Returns the options and the steps of an input.
pub(crate) fn parse(input: &[u8]) -> (u8, Vec<(u8, &[u8])>) {
    let Some((&options, mut rest)) = input.split_first() else { return (0, Vec::new()) };
    let mut steps = Vec::new();
    while let Some((&action, data)) = rest.split_first().filter(|_| steps.len() < MAX_STEPS) {
        let end = find(data, &SEPARATOR).unwrap_or(data.len());
        steps.push((action, &data[..end]));
        rest = data.get(end + SEPARATOR.len()..).unwrap_or_default();
    }
    (options, steps)
}

/// Returns the input with these options and steps.
pub(crate) fn build(options: u8, steps: &[(u8, &[u8])]) -> Vec<u8> {
    let steps = steps.iter().flat_map(|(action, data)| [&[*action], *data, &SEPARATOR].concat());
    [options].into_iter().chain(steps).collect()
}

/// Returns the first position of `part` in `bytes`.
pub(crate) fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}
