//! Gives each of some branches a partner of its own. Whether two fit is costly to learn, so that is
//! asked as seldom as possible: once for each branch, if the guesses are right.

use std::collections::{HashMap, VecDeque};

use crate::Result;

/// Returns a branch that is left over in a maximum matching. `guesses` has, for each branch, the
/// partner below `partners` to try first.
pub fn leftover(
    guesses: &[usize],
    partners: usize,
    mut fits: impl FnMut(usize, usize) -> Result<bool>,
) -> Result<Option<usize>> {
    let mut owners = vec![None; partners];
    let mut choices = vec![None; guesses.len()];
    for (branch, &guess) in guesses.iter().enumerate() {
        if owners[guess].is_none() && fits(branch, guess)? {
            (owners[guess], choices[branch]) = (Some(branch), Some(guess));
        }
    }
    for start in 0..guesses.len() {
        if choices[start].is_some() {
            continue;
        }
        // A search by breadth for a free partner, through owners that could take another.
        let (mut suitors, mut queue) = (HashMap::new(), VecDeque::from([start]));
        let mut freed = None;
        while freed.is_none() {
            let Some(branch) = queue.pop_front() else { return Ok(Some(start)) };
            for partner in (guesses[branch]..partners).chain(0..guesses[branch]) {
                if fits(branch, partner)? && !suitors.contains_key(&partner) {
                    suitors.insert(partner, branch);
                    let Some(owner) = owners[partner] else {
                        freed = Some(partner);
                        break;
                    };
                    queue.push_back(owner);
                }
            }
        }
        while let Some(partner) = freed {
            owners[partner] = Some(suitors[&partner]);
            freed = choices[suitors[&partner]].replace(partner);
        }
    }
    Ok(None)
}
