//! Gives each of some branches a partner of its own. Whether two fit is costly to learn, so that is
//! asked as seldom as possible: once for each branch, if the guesses are right.

use std::collections::{BTreeSet, HashMap, VecDeque};

use crate::Result;

/// Gives each branch a partner with which it shares a mark, the earlier the better, or else one that
/// is left. There are no fewer partners than branches.
pub fn guesses<const N: usize>(
    branches: &[[Option<u64>; N]],
    partners: &[[Option<u64>; N]],
) -> Vec<usize> {
    let mut guesses = vec![None; branches.len()];
    let mut free: BTreeSet<_> = (0..partners.len()).collect();
    for rank in 0..N {
        let mut by_mark = HashMap::<_, Vec<_>>::new();
        for &partner in free.iter().rev() {
            by_mark.entry(partners[partner][rank]).or_default().push(partner);
        }
        for (guess, marks) in guesses.iter_mut().zip(branches) {
            if guess.is_none() && marks[rank].is_some() {
                *guess = by_mark.get_mut(&marks[rank]).and_then(|it| free.take(&it.pop()?));
            }
        }
    }
    guesses.into_iter().filter_map(|guess| guess.or_else(|| free.pop_first())).collect()
}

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
