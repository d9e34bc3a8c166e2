//! Macros that declare structs with defaults, and enums with numbers.

/// Declares a struct whose fields have defaults: `pub port: u16 = 2181`.
#[macro_export]
macro_rules! settings {
    ($(#[$type_attr:meta])* pub struct $name:ident {
        $($(#[$attr:meta])* pub $field:ident: $type:ty = $default:expr,)*
    }) => {
        $(#[$type_attr])*
        pub struct $name { $($(#[$attr])* pub $field: $type,)* }

        impl Default for $name {
            fn default() -> $name {
                $name { $($field: $default,)* }
            }
        }
    };
}

/// Declares an enum with its numbers, and the conversion from a number.
#[macro_export]
macro_rules! numbered {
    ($(#[$type_attr:meta])* pub enum $name:ident { $($(#[$attr:meta])* $variant:ident = $number:literal,)* }) => {
        $(#[$type_attr])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
        #[repr(i32)]
        pub enum $name { $($(#[$attr])* $variant = $number,)* }

        impl $name {
            /// All variants, in the order of declaration.
            pub const ALL: [$name; [$($number),*].len()] = [$($name::$variant),*];

            /// Returns the number that represents the variant on the wire.
            pub const fn wire(self) -> i32 {
                self as i32
            }

            /// Returns the name of the variant.
            pub const fn variant_name(self) -> &'static str {
                match self {
                    $($name::$variant => stringify!($variant),)*
                }
            }

            /// Returns the variant with this number; `None` if there is none.
            #[inline]
            pub const fn from_wire(number: i32) -> Option<$name> {
                // The frequent numbers are small. A table is inlined where a long `match` is not.
                const SMALL: &[Option<$name>; 32] = &{
                    let (mut table, mut index) = ([None; 32], 0);
                    while index < table.len() {
                        table[index] = $name::search(index as i32);
                        index += 1;
                    }
                    table
                };
                if (number as usize) < SMALL.len() { SMALL[number as usize] } else { $name::search(number) }
            }

            #[inline(never)]
            const fn search(number: i32) -> Option<$name> {
                match number {
                    $($number => Some($name::$variant),)*
                    _ => None,
                }
            }
        }
    };
}
